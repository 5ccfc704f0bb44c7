// All that the page shows is true at the moment shown, and can be read.
import assert from "node:assert/strict";
import {
  assertAccessible,
  button,
  freePort,
  json,
  node,
  openUi,
  pageTest,
  serve,
  shows,
  skipTo,
  timeLine,
  type,
} from "./browser.js";

const slider = (page, name) => page.getByRole("slider", { name, exact: true });
const colourOf = (locator) => locator.evaluate((element) => getComputedStyle(element).color);

async function openSandbox(page, t, ...args) {
  const { server, url } = await serve(t, "ui", "--no-open", ...args);
  await page.goto(url);
  await node(page, "node1").waitFor();
  return server;
}

/** Returns each text on the page that is drawn smaller than 11 pixels. */
const smallTexts = (page) =>
  page.evaluate(() =>
    [...document.querySelectorAll("#page *")].flatMap((element) => {
      const text = [...element.childNodes].find((child) => child.nodeType === Node.TEXT_NODE && child.data.trim());
      if ((!text && !element.dataset.initials) || element.matches("style") || !element.checkVisibility()) return [];
      const matrix = element.getScreenCTM?.();
      const size = parseFloat(getComputedStyle(element).fontSize) * (matrix ? Math.hypot(matrix.a, matrix.b) : 1);
      return size < 10.99 ? `${text?.data ?? element.dataset.initials}: ${size}` : [];
    }),
  );

pageTest("a real member that was stopped with Ctrl-C is down on the others' pages", async (page, t) => {
  const [first, second] = [await freePort(), await freePort()];
  const { url } = await serve(t, "node", String(first), "--ephemeral");
  await fetch(new URL("/init", url), { method: "POST", body: '"found"' });
  const { server } = await serve(t, "node", String(second), "--ephemeral", "--join", `127.0.0.1:${first}`);
  await page.goto(url);
  await shows(page, ".caption h2", "2 nodes share the ring");
  server.kill("SIGINT");
  await page.locator(`.node.down[title^="${second},"]`).waitFor();
});

pageTest("Find a key takes a backslash as it is, and shows no quorum of another key", async (page, t) => {
  await openUi(page, t);
  await type(page, "put apple red");
  await skipTo(page, ".quorum", "acknowledged");
  await page.fill("#key", "C:\\new\\table");
  const [{ hash }] = json("-c", "where 'C:\\new\\table'");
  await page.locator(`.caption h2[title="hash ${hash.replace("0x", "")}"]`).waitFor();
  assert.equal(await page.inputValue("#key"), "C:\\new\\table");
  assert.equal(await page.locator(".quorum").count(), 0);
});

pageTest("a conflict and a join leave the caption when they are over", async (page, t) => {
  await openUi(page, t);
  await type(page, "partition node1; put a 1 --via node1 --consistency one; put a 2 --via node2");
  await skipTo(page, ".caption h2", "hidden by");
  await type(page, "heal; advance 1s");
  await skipTo(page, ".details-line", "advance 1s");
  assert.equal(await page.locator(".caption .wrong").count(), 0);

  await type(page, "addnode node4");
  await skipTo(page, ".caption h2", "node4 joins");
  await button(page, "Show the ring").click();
  await shows(page, ".caption", "addnode node4");
  assert.doesNotMatch(await page.innerText(".caption"), /begins to join/);
});

pageTest("in the past, the sliders do not show the present", async (page, t) => {
  await openUi(page, t);
  await type(page, "advance 1s; consistency --write all; clients --rate 5");
  await shows(page, ".traffic label", "5/s");
  await timeLine(page).press("Home");
  await shows(page, ".traffic label", "–");
  assert.deepEqual(await page.locator(".settings b").allTextContents(), ["128", "3", "–", "–"]);
});

pageTest("a join draws the arcs that change owner, even without keys", async (page, t) => {
  await openUi(page, t, "--vnodes", "4");
  await button(page, "Add a node").click();
  await shows(page, ".caption h2", /^node4 joins: [\d.]+% of the ring gets a new owner/);
  assert.equal(await page.locator(".movement .dial .rises").count(), 1);
});

pageTest("the replicas slider leaves no level that would always fail", async (page, t) => {
  await openUi(page, t);
  await type(page, "consistency --write 3 --read 2");
  await shows(page, ".overlap", "W + R > 3");
  await slider(page, "replicas").press("Home");
  await shows(page, ".answer", "Each key has 1 replica");
  await type(page, "put a 1; get a");
  await shows(page, ".answer", "Read from");
  assert.equal(await page.locator(".answer.error").count(), 0);
});

pageTest("the page notices a suspended server, and says what to open after a restart", async (page, t) => {
  const server = await openUi(page, t);
  t.after(() => server.kill("SIGCONT"));
  server.kill("SIGSTOP");
  await shows(page, "[role=alert]", /does not answer.*open the new address/);
  server.kill("SIGCONT");
  await page.locator("[role=alert]").waitFor({ state: "detached" });
});

pageTest("no message sets out from a dead node, and no node is busy without a capacity", async (page, t) => {
  await openSandbox(page, t);
  await type(page, "clients --rate 500 --keys 5");
  await page.locator('.particle[data-from="node2"]').first().waitFor({ state: "attached" });
  assert.equal(await page.locator(".meter, .particle.gossip-glyph").count(), 0);
  await type(page, "kill node2");
  await page.locator(".node.down").waitFor();
  for (let frame = 0; frame < 10; frame++) {
    await page.evaluate(() => new Promise(requestAnimationFrame));
    assert.equal(await page.locator('.particle[data-from="node2"]').count(), 0);
  }

  await type(page, "config capacity 10000");
  await shows(page, ".node .queue", /^\d% busy/);
});

pageTest("with ten nodes, only one that is down is grey", async (page, t) => {
  await openUi(page, t, "--nodes", "10", "--vnodes", "2");
  await type(page, "kill node1");
  await page.locator(".node.down").waitFor();
  const isGrey = (colour) => {
    const channels = colour.match(/\d+/g).map(Number);
    return Math.max(...channels) - Math.min(...channels) < 40;
  };
  for (const parts of [".range", ".node .badge"]) {
    const colours = await Promise.all((await page.locator(parts).all()).map(colourOf));
    assert.deepEqual([colours.length, colours.filter(isGrey).length], [10, 1], parts);
  }
});

pageTest("the traffic has the colours of its keys, and explains its failures", async (page, t) => {
  await openSandbox(page, t);
  await page.locator(".particle.request-glyph:is(.h1, .h2, .h3, .h4)").first().waitFor({ state: "attached" });
  await page.locator(".flashes circle").first().waitFor({ state: "attached" });

  await type(page, "clients --rate 20 --keys 5; kill node1; kill node2");
  await shows(page, ".caption h2", /node1 and node2 are down\. \d+ of \d+ requests failed/);
  await shows(page, ".details-line", /[1-4] of 5 keys ha(s|ve) no quorum\. The last error: .*replicas are needed/);
  assert.match(await page.locator(".no-quorum path").getAttribute("d"), /^M/);
  await button(page.locator(".caption"), "Why?").click();
  await page.locator(".diagram .arrow.dropped").first().waitFor();
});

pageTest("a mouse can write on both sides of a cut", async (page, t) => {
  await openUi(page, t);
  await type(page, "partition node1");
  for (const [name, value] of [
    ["node1", "v1"],
    ["node2", "v2"],
  ]) {
    await node(page, name).click();
    await button(page, `put apple ${value} --via ${name} --consistency one`).click();
  }
  await skipTo(page, ".transcript .problem", "v1 is hidden by v2");
});

pageTest("the first screen has few controls, and half of it is the picture", async (page, t) => {
  await openSandbox(page, t);
  assert.ok((await page.locator(":is(button, input, select):visible").count()) <= 25);
  const { width, height } = await page.locator(".scene").boundingBox();
  assert.ok(width * height >= (1440 * 900) / 2);
  await shows(page, ".clock", /^\d+\.\d s$/);
  await assertAccessible(page);
});

pageTest("no text is smaller than 11 pixels", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await openSandbox(page, t);
  for (const [width, height] of [
    [1366, 680],
    [390, 844],
  ]) {
    await page.setViewportSize({ width, height });
    for (const [line, result] of [
      ["put apple red; show", ".aligned"],
      [`fill 100; addnode n${width}`, ".movement"],
      ["cache node1", ".inside"],
    ]) {
      await type(page, line);
      await shows(page, ".command", line.split("; ").at(-1));
      await page.locator("body").press("Escape");
      await page.locator("body").press("End");
      await page.locator(result).first().waitFor();
      await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
      assert.deepEqual(await smallTexts(page), [], `${line} at ${width}`);
    }
  }
});

pageTest("the echo keeps its spaces, and an Arabic key stays before its value", async (page, t) => {
  await openUi(page, t);
  await type(page, 'put a "x   y"; put مفتاح قيمة');
  await shows(page, ".command", "قيمة");
  assert.equal(await page.locator(".command code").first().innerText(), 'put a "x   y"');
  for (const line of [".command", ".answer"]) {
    const left = async (hasText) => (await page.locator(`${line} bdi`, { hasText }).first().boundingBox()).x;
    assert.ok((await left("مفتاح")) < (await left("قيمة")), line);
  }
});

pageTest("Help opens at its top, and the transcript's link does not cover Continue", async (page, t) => {
  await page.setViewportSize({ width: 1366, height: 680 });
  await page.emulateMedia({ reducedMotion: "reduce" });
  await openUi(page, t);
  await button(page, "Help").click();
  assert.equal(await page.locator("dialog[open]").evaluate((dialog) => dialog.scrollTop), 0);
  await page.keyboard.press("Escape");

  await type(page, "lesson 20");
  await button(page, "Transcript, timeline and prompt").click();
  while ((await page.textContent(".step-text h2")) !== "Question") await button(page, "Continue").click();
  await page.locator(".step-text .choice").first().click();
  await page.locator(".verdict").waitFor();
  const [lesson, link] = await Promise.all([".lesson", ".fold"].map((part) => page.locator(part).boundingBox()));
  assert.ok(link.y >= lesson.y + lesson.height);
});

pageTest("the cross of a lost message does not cover its name", async (page, t) => {
  await openUi(page, t, "--nodes", "6", "--replicas", "6");
  await type(page, "partition node1,node6 | node2,node3,node4,node5; put apple red --via node6");
  await skipTo(page, ".why", "Why?");
  await button(page, "Why?").click();
  await page.setViewportSize({ width: 390, height: 844 });
  await page.locator(".arrow.cut").first().waitFor();
  // The cross is a pseudo-element, so a point on it belongs to the arrow.
  const covered = await page.locator(".arrow.cut span").evaluateAll(
    (names) =>
      names.filter((name) => {
        name.scrollIntoView({ block: "center", inline: "center" });
        const { left, width, top, height } = name.getBoundingClientRect();
        const along = Array.from({ length: width - 2 }, (_, x) =>
          document.elementFromPoint(left + 1 + x, top + height / 2),
        );
        return along.includes(name.parentElement);
      }).length,
  );
  assert.equal(covered, 0);
});

pageTest("on a phone, the reply to a command is on the screen", async (page, t) => {
  await page.setViewportSize({ width: 390, height: 844 });
  await openSandbox(page, t);
  await page.evaluate(() => scrollTo(0, 500));
  await type(page, "put apple red");
  await shows(page, ".last-entry", "Stored on");
  const { y, height } = await page.locator(".last-entry").boundingBox();
  assert.ok(y >= 0 && y + height <= 844);
});
