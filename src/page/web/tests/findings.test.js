import assert from "node:assert/strict";
import { assertAccessible, pageTest, save, serve, shows } from "./browser.js";

const SWEEP = ["sweep", "--vary", "nodes", "1", "2", "--measure", "fullest", "-c", "fill 20"];
const CLIENTS = "clients 2 --for 1s --every 250ms; advance 2s";

/** Fails unless the page has a plot, and the browser can draw all of them. */
async function assertPlots(page) {
  const plots = page.getByAltText("Plot: ");
  await plots.first().waitFor();
  await plots.evaluateAll((images) => Promise.all(images.map((image) => image.decode())));
}

pageTest("a saved sweep has its command, headline, table and plot", async (page) => {
  await page.goto(save(...SWEEP));
  await shows(page, "code", "kvsim sweep");
  await shows(page, "h2", "Mean of 5 seeds and 95% confidence interval, by nodes.");
  assert.equal(await page.locator("tbody tr:has(th):has(td)").count(), 2);
  await assertPlots(page);
  await assertAccessible(page);
});

pageTest("the transcript shows plots as pictures, saved and live", async (page, t) => {
  await page.goto(save("-c", CLIENTS));
  await page.keyboard.press("End");
  await assertPlots(page);
  assert.doesNotMatch(await page.locator(".transcript").textContent(), /┤/);
  await assertAccessible(page);

  await page.goto((await serve(t, "ui", "--no-open")).url);
  await page.fill("#prompt", CLIENTS);
  await page.keyboard.press("Enter");
  await assertPlots(page);
});

pageTest("a wide sweep shows all its measures, and its commands as code", async (page) => {
  await page.setViewportSize({ width: 1280, height: 800 });
  const script = "clients --rate 500 --for 1s; advance 2s";
  await page.goto(save("sweep", "--vary", "nodes", "1", "2", "3", "4", "5", "--capacity", "2000", "-c", script));
  const tables = page.locator("figure:has(table)");
  assert.ok(await tables.evaluateAll((all) => all.every((it) => it.scrollWidth <= it.clientWidth)));
  assert.ok((await tables.first().locator("tbody tr").count()) > 8);
  await shows(page, ".note code", "balance");
  assert.doesNotMatch(await page.innerText("main"), /`/);
});
