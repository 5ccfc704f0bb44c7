import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import {
  assertAccessible,
  button,
  commands,
  freePort,
  node,
  openAtEnd,
  openUi,
  pageTest,
  serve,
  shows,
  skipTo,
  timeLine,
  type,
  write,
} from "./browser.js";

/** Clicks the button of a command, and waits until the command is among those of the session. */
async function click(page, line) {
  await button(page, line).click();
  await shows(page, ".command", line);
}

pageTest("a click kills a node and shows its command, and back undoes it", async (page, t) => {
  await openUi(page, t);
  await node(page, "node2").click();
  await click(page, "kill node2");
  await shows(page, ".node.down", "node2");
  await shows(page, ".answer", "node2 is down");
  await assertAccessible(page);
  await click(page, "restart node2");
  await shows(page, ".answer", "node2 is up");
  await type(page, "back");
  await shows(page, ".node.down", "node2");
});

pageTest("partition, latency, heal and addnode work by mouse", async (page, t) => {
  await openUi(page, t);
  await button(page, "Cut the network").click();
  await node(page, "node1").click();
  await node(page, "node3").click();
  await click(page, "partition node1,node3 | node2");
  await button(page, "latency…").click();
  await click(page, "latency 50ms");
  for (const fault of ["partition", "latency"]) await shows(page, ".faults", fault);
  await click(page, "heal");
  await page.locator(".faults").first().waitFor({ state: "detached" });
  await button(page, "Add a node").click();
  await shows(page, ".caption", "node4 joins");
});

pageTest("the prompt completes, remembers and shows errors", async (page, t) => {
  await openUi(page, t);
  await page.fill("#prompt", "kil");
  await page.keyboard.press("Tab");
  await button(page.locator(".completions"), "node3").click();
  assert.equal(await page.inputValue("#prompt"), "kill node3 ");
  await type(page, "save x.html");
  await page.locator(".answer.error").waitFor();
  await page.keyboard.press("ArrowUp");
  assert.equal(await page.inputValue("#prompt"), "save x.html");
});

pageTest("a pasted session runs its commands, and Stop ends a long one", async (page, t) => {
  await openUi(page, t);
  assert.equal(await button(page, "Stop").count(), 0);
  await page.locator("#prompt").evaluate((input) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text", "kvsim t1> kill node2\nnode2 is down\nkvsim> advance 10000h");
    input.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
  });
  await shows(page, ".node.down", "node2");
  await button(page, "Stop").waitFor();
  // A page that was opened later offers it too.
  await page.reload();
  await button(page, "More").click();
  await button(page, "Stop").click();
  await skipTo(page, ".answer.error", "`advance` stopped");
  assert.equal(await button(page, "Stop").count(), 0);
});

pageTest("Save downloads a page that plays the run", async (page, t) => {
  await openUi(page, t);
  await type(page, "put apple red");
  await shows(page, ".command", "put apple red");
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Save").click()]);
  const file = write(download.suggestedFilename(), readFileSync(await download.path()));
  assert.ok(!readFileSync(file, "utf8").includes(new URL(page.url()).searchParams.get("token")));
  await openAtEnd(page, pathToFileURL(file).href);
  await shows(page, ".caption h2", "The write is acknowledged");
  await shows(page, ".walk", "apple");
});

pageTest("a refused request is told in words", async (page, t) => {
  await openUi(page, t);
  await page.evaluate(() => {
    const headers = { "content-type": "application/json" };
    window.fetch = async () => new Response('{"problem":"it is wrong","hint":"mend it"}', { status: 403, headers });
  });
  await button(page, "Save").click();
  await shows(page, "[role=alert]", "kvsim refused the request: it is wrong; mend it.");
});

pageTest("a line that finds the queue full is sent again", async (page, t) => {
  await openUi(page, t);
  await page.evaluate(() => {
    const real = window.fetch;
    let refusals = 2;
    window.fetch = async (url, options) =>
      url.startsWith("/command") && refusals-- > 0 ? new Response("", { status: 503 }) : real(url, options);
  });
  await page.fill("#prompt", "kill node2");
  await page.press("#prompt", "Enter");
  await shows(page, ".node.down", "node2");
});

pageTest("one button runs and stops time, and the page notices the end of kvsim", async (page, t) => {
  const server = await openUi(page, t);
  assert.equal(await page.locator("select").count(), 1);
  await button(page, "Let time run").click();
  await shows(page, ".clock", /^[1-9]/);
  await button(page, "Pause").click();
  await page.locator(".icon.play").waitFor();
  await timeLine(page).press("End");
  await type(page, "clock; clock");
  await skipTo(page, ".answer", "event hash");
  await button(page, "Let time run").waitFor();
  assert.deepEqual(await commands(page), ["clock", "clock"]);
  server.kill();
  await shows(page, "[role=alert]", "kvsim does not answer");
});

pageTest("a command in the past drops the future, and Undo brings it back", async (page, t) => {
  await openUi(page, t);
  await type(page, "put apple red; kill node1; put apple green");
  await skipTo(page, ".answer", "green");
  await timeLine(page).press("End");
  const end = await page.textContent(".clock");
  assert.ok(await button(page, "Continue from here").isDisabled());

  await page.locator(".command .time").nth(1).click();
  await type(page, "kill node2; get apple --consistency one");
  await skipTo(page, ".caption", "The read returns red");
  assert.deepEqual((await commands(page)).slice(0, 3), ["put apple red", "kill node1", "kill node2"]);
  await shows(page, ".notice", "dropped 1 later command");
  await button(page, "Undo").click();
  await shows(page, ".clock", end);
  assert.deepEqual(await commands(page), ["put apple red", "kill node1", "put apple green"]);

  await timeLine(page).press("Home");
  await button(page, "Continue from here").click();
  await shows(page, ".notice", "dropped 3 later commands");
  assert.equal(await page.locator(".command, .node.down").count(), 0);
});

pageTest("seven tabs all work", async (page, t) => {
  await openUi(page, t);
  const tabs = [page];
  while (tabs.length < 7) {
    tabs.push(await page.context().newPage());
    await tabs.at(-1).goto(page.url());
    await node(tabs.at(-1), "node1").waitFor();
  }
  await type(tabs[6], "kill node2");
  for (const tab of tabs) {
    await tab.bringToFront();
    await shows(tab, ".node.down", "node2");
    assert.equal(await tab.locator("[role=alert]").count(), 0);
  }
});

pageTest("kvsim node shows its nodes, read-only", async (page, t) => {
  const { server, url } = await serve(t, "node", String(await freePort()), "--ephemeral");
  // The page is open before the node founds a cluster.
  await page.goto(url);
  await fetch(new URL("/init", url), { method: "POST", body: '"found"' });
  await page.locator(".node").first().waitFor();
  await page.fill("#key", "apple");
  await shows(page, ".caption", "apple belongs on");
  await page.locator(".node.replica").first().click();
  await shows(page, ".details", "virtual nodes");
  await page.waitForResponse(/updates/);
  assert.equal(await page.locator("#prompt, .timeline, .send, [role=alert]").count(), 0);
  await assertAccessible(page);
  server.kill();
  await shows(page, "[role=alert]", "kvsim does not answer");
});

pageTest("the page opens on keys and arcs that can be counted, and its first scenario is a join", async (page, t) => {
  await page.goto((await serve(t, "ui", "--no-open")).url);
  await shows(page, ".dots", "key 4");
  await page.locator(".arcs circle").first().waitFor();
  assert.equal(await page.locator(".arcs circle").count(), 16);
  assert.doesNotMatch(await page.innerText("body"), /event hash|Stop/);
  await assertAccessible(page);
  await page.locator(".scenarios button").first().click();
  await shows(page, ".caption h2", /^node5 joins: \d+ of 1,005 keys/);
  assert.equal(await page.locator(".movement svg").count(), 2);
  assert.doesNotMatch(await page.innerText(".transcript"), /requests? succeeded/);
});

pageTest("the scenarios stay, and follow their key to its new replicas", async (page, t) => {
  await openUi(page, t);
  await page.getByText("A partition causes a conflict").click();
  await shows(page, ".caption h2", "left is hidden by right");
  await type(page, "addnode node4; addnode node5; removenode node1");
  await skipTo(page, ".caption h2", "node1 leaves");
  await timeLine(page).press("End");
  await page.getByText("A partition causes a conflict").click();
  await shows(page, ".command", "put apple2 right");
  await shows(page, ".caption h2", "left is hidden by right");

  await type(page, "kill node2");
  await shows(page, '.scenarios [aria-disabled="true"]', "A node dies");
});
