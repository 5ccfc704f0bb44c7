// The sandbox of `kvsim ui`: its traffic, its running time, and looking at its past.
import assert from "node:assert/strict";
import { assertAccessible, button, commands, node, openUi, pageTest, serve, shows, timeLine, type } from "./browser.js";

const OPENING = ["clients --rate 2 --keys 5"];

const clock = async (page) => parseFloat(await page.textContent(".clock"));
const slider = (page) => page.getByRole("slider", { name: "traffic" });

async function openSandbox(page, t, ...args) {
  await page.goto((await serve(t, "ui", "--no-open", ...args)).url);
  await button(page, "More").click();
  await page.getByLabel("Speed").selectOption("4");
}

/** Waits until the clock has moved on by some virtual seconds. */
async function timePasses(page, seconds = 1) {
  const until = (await clock(page)) + seconds;
  await page.waitForFunction((until) => parseFloat(document.querySelector(".clock").textContent) > until, until);
}

/** Runs a command that only looks. Its reply shows that kvsim has handled all earlier inputs. */
async function settle(page) {
  const line = `where ${Math.random()}`;
  await type(page, line);
  await shows(page, ".command", line);
}

const setHidden = (page, hidden) =>
  page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, hidden);

pageTest("the sandbox opens with requests for five keys, and shows no advance", async (page, t) => {
  await openSandbox(page, t);
  await shows(page, ".traffic .goodput", /[1-9]\d*\/s/);
  await shows(page, ".traffic .p99", /\d ms/);
  await timePasses(page);
  assert.deepEqual(await commands(page), OPENING);
  assert.doesNotMatch(await page.textContent(".caption"), /advance/);
  await shows(page, ".transcript .scenarios", "Choose a scenario");
  await type(page, "count");
  await shows(page, ".answer", "5 client keys");

  await type(page, "advance 2s");
  await shows(page, ".command", "advance 2s");
  await assertAccessible(page);
});

pageTest("dead nodes show at once, and as errors in the strip", async (page, t) => {
  await openSandbox(page, t);
  // At this speed, playback would never catch up with the ten minutes.
  await page.getByLabel("Speed").selectOption("0.25");
  await type(page, "advance 600s; kill node1; kill node2");
  await shows(page, ".answer", "node2 is down");
  assert.equal(await page.locator(".node.down").count(), 2);
  await page.getByLabel("Speed").selectOption("4");
  await shows(page, ".traffic .errors", /[1-9]\d*\/s/);
});

pageTest("the strip has the caveats of its numbers, and only while they hold", async (page, t) => {
  await openSandbox(page, t, "--nodes", "2");
  await shows(page, ".traffic .caveats", /too few nodes.*too few for a p99/);
  await type(page, "addnode node3; clients --rate 200 --keys 5; advance 32s");
  await shows(page, ".traffic .goodput", /\d{3}\/s/);
  assert.equal(await page.locator(".traffic .caveats").count(), 0);
});

pageTest("the slider types clients commands, and a scenario stops the clients", async (page, t) => {
  await openSandbox(page, t);
  await slider(page).press("Home");
  await shows(page, ".traffic label", "off");
  await shows(page, ".command", "clients stop");
  await slider(page).press("End");
  await shows(page, ".traffic .goodput", /\d{3}\/s/);

  await page.getByText("A write reaches its replicas").click();
  await shows(page, ".traffic label", "off");
  await shows(page, ".caption h2", "The read returns red");
  await page.getByText("A write reaches its replicas").click();
  await settle(page);
  assert.deepEqual((await commands(page)).slice(OPENING.length, -1), [
    ...["clients stop", "clients --rate 500 --keys 5", "clients stop"],
    ...["put apple red", "get apple", "put apple2 red", "get apple2"],
  ]);
});

pageTest("the slider gives an empty cluster a few keys, and starts its time", async (page, t) => {
  await openUi(page, t);
  await slider(page).press("ArrowRight");
  await shows(page, ".traffic .goodput", /[1-9]\d*\/s/);
  assert.deepEqual(await commands(page), OPENING);
});

pageTest("a data directory opens paused, and has no slider for traffic", async (page, t) => {
  await openSandbox(page, t, "--data-dir", "own");
  await settle(page);
  assert.equal((await commands(page)).length, 1);
  await button(page, "Let time run").waitFor();
  assert.equal(await page.locator(".traffic").count(), 0);
});

pageTest("with reduced motion, time waits for the play button", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await openSandbox(page, t);
  await settle(page);
  await button(page, "Let time run").click();
  await timePasses(page);
});

pageTest("time passes only while some tab is visible", async (page, t) => {
  await openSandbox(page, t);
  const other = await page.context().newPage();
  await other.goto(page.url());
  await setHidden(page, true);
  await timePasses(other, 2);
  const stopped = await clock(page);
  await timePasses(other);
  assert.equal(await clock(page), stopped);

  // Without a stream, only a saved page tells the time. The loop ends once that stands still.
  await setHidden(other, true);
  const post = (path, body) => fetch(new URL(path + new URL(page.url()).search, page.url()), { method: "POST", body });
  const savedTime = async () => /"virtual_us":(\d+),"only_counted"/.exec(await (await post("/save")).text())[1];
  for (let last, same = 0; same < 10;) {
    await page.waitForTimeout(100);
    const now = await savedTime();
    [last, same] = [now, now === last ? same + 1 : 0];
  }
  await setHidden(page, false);
  await timePasses(page, 5);
});

pageTest("a reply does not wait for the slow motion", async (page, t) => {
  await openUi(page, t);
  await page.getByLabel("Speed").selectOption("0.25");
  await type(page, "put apple red; get apple");
  await shows(page, ".command", "get apple");
  assert.equal(await page.locator(".answer").count(), 2);
});

pageTest("back undoes the last command, and time waits for the next change", async (page, t) => {
  await openSandbox(page, t);
  await type(page, "kill node2");
  await shows(page, ".node.down", "node2");
  await timePasses(page);
  await type(page, "back");
  await page.locator(".node.down").waitFor({ state: "detached" });
  await button(page, "Let time run").waitFor();
  await type(page, "kill node3");
  await timePasses(page, 3);
  assert.deepEqual(await commands(page), [...OPENING, "back", "kill node3"]);
});

pageTest("a lesson stops the time of the sandbox until it is left", async (page, t) => {
  await openSandbox(page, t);
  await timePasses(page);
  await type(page, "lesson 1");
  await button(page, "Lessons").click();
  await button(page, "Leave the lesson").click();
  await slider(page).waitFor();
  await timePasses(page);
});

pageTest("a pause stays in the present", async (page, t) => {
  await openSandbox(page, t);
  await timePasses(page);
  await button(page, "Pause").click();
  await button(page, "Let time run").waitFor();
  await type(page, "kill node2");
  await shows(page, ".node.down", "node2");
  assert.deepEqual(await commands(page), [...OPENING, "kill node2"]);
});

const CONFLICT = [
  "partition node1",
  "put apple left --via node1 --consistency one",
  "put apple right --via node2 --consistency one",
  "heal",
];

pageTest("looking at a diagram drops no command", async (page, t) => {
  await openUi(page, t);
  await type(page, CONFLICT.join("; "));
  const why = button(page, "Why?");
  const ways = [
    () => button(page, "Close").click(),
    () => page.keyboard.press("Escape"),
    () => page.locator(".diagram button.row").first().click(),
    () => page.keyboard.press("ArrowRight").then(() => page.keyboard.press("Escape")),
  ];
  for (const [i, leave] of ways.entries()) {
    await why.click();
    await shows(page, ".faults", "partition");
    await leave();
    await button(page, "advance 1s").click();
    await page.locator(".command", { hasText: "advance 1s" }).nth(i).waitFor();
    assert.deepEqual((await commands(page)).slice(0, CONFLICT.length), CONFLICT);
  }
});

pageTest("Undo brings back what a change in the past has dropped, while time runs on", async (page, t) => {
  await openSandbox(page, t);
  await type(page, "kill node2; restart node2");
  await button(page, "node2 is killed").click();
  await button(page, "kill node3 at the moment shown").click();
  await shows(page, ".notice", "dropped 1 later command");
  await timePasses(page, 2);
  await button(page, "Undo").click();
  await shows(page, ".command", "restart node2");
  assert.deepEqual(await commands(page), [...OPENING, "kill node2", "restart node2"]);
});

pageTest("time waits while the viewer is in the past", async (page, t) => {
  await openSandbox(page, t);
  await timePasses(page);
  await page.locator(".command .time").first().click();
  await shows(page, ".notice", "A change in the past drops what follows");
  await shows(page, ".traffic .goodput", "–");
  await button(page, "Go to the present").click();
  await timePasses(page, 3);
  assert.deepEqual(await commands(page), OPENING);
});

pageTest("a look or a typo in the past keeps the future", async (page, t) => {
  await openUi(page, t);
  const lines = ["put apple red", "kill node1"];
  await type(page, lines.join("; "));
  await shows(page, ".command", "kill node1");
  for (const line of ["stats", "kil node2", "help put"]) {
    await timeLine(page).press("Home");
    await type(page, line);
    lines.push(line);
    await shows(page, ".command", line);
    assert.deepEqual(await commands(page), lines);
    assert.equal(await page.locator(".node.down").count(), 1);
  }
});

pageTest("the ring's label of a client's key finds that key", async (page, t) => {
  await openSandbox(page, t);
  await page.fill("#key", "kvsim:client:2");
  await shows(page, ".caption h2", "key 2 belongs on");
  const walk = await page.getAttribute(".caption h2", "title");
  await page.fill("#key", "apple");
  await shows(page, ".caption h2", "apple belongs on");
  await page.fill("#key", "key 2");
  await shows(page, ".caption h2", "key 2 belongs on");
  assert.equal(await page.getAttribute(".caption h2", "title"), walk);
});

pageTest("Why? explains the user's own failure, and not an older one of the clients", async (page, t) => {
  await openSandbox(page, t, "--nodes", "3");
  await type(page, "kill node1; kill node2; advance 10s");
  await shows(page, ".caption h2", "failed in the last");
  await page.getByLabel("Speed").selectOption("1");
  await type(page, "put fruit kiwi");
  await shows(page, ".answer.error", "KV-E201");
  await timeLine(page).press("End");
  await timePasses(page, 0.5);
  await button(page, "Why?").click();
  await shows(page, ".panel h2", "of fruit");
});

pageTest("a join's picture gives way to any later action, and to a dead node", async (page, t) => {
  await openUi(page, t);
  const join = async (line) => {
    await type(page, line);
    await page.locator(".movement").waitFor();
  };
  await join("fill 100; addnode node4");
  await button(page, "Cut the network").click();
  await node(page, "node4").waitFor();
  await button(page, "Cancel").click();
  await type(page, "nodes");
  await node(page, "node4").waitFor();

  await join("kill node1; addnode node5");
  await page.locator(".node.down").waitFor();
  await button(page, "Show the keys that moved").waitFor();
});

pageTest("a new answer can be read whole, beside an open panel", async (page, t) => {
  await openUi(page, t);
  await page.setViewportSize({ width: 1366, height: 650 });
  const put = (value, via) => `put a ${value} --via ${via} --consistency one`;
  await type(page, `fill 100; partition node1; ${put("left", "node1")}; ${put("right", "node2")}`);
  await node(page, "node1").click();
  for (const [line, text] of [
    ["heal", "Hidden by"],
    ["show", "primaries"],
    ["addnode node4; stats", "misses"],
  ]) {
    await type(page, line);
    await shows(page, ".answer", text);
    const answer = page.locator(".answer", { hasText: text });
    const [inner, outer] = await Promise.all([answer, page.locator(".transcript")].map((it) => it.boundingBox()));
    assert.ok(inner.y >= outer.y - 1 && inner.y + inner.height <= outer.y + outer.height + 1, line);
    assert.ok(await answer.locator("pre").evaluateAll((all) => all.every((it) => it.scrollWidth <= it.clientWidth)));
  }
});

pageTest("a slider loses no quick key press", async (page, t) => {
  await openSandbox(page, t);
  // Each answer then arrives between two presses.
  await page.route(/\/gesture/, (route) => setTimeout(() => route.continue(), 150));
  for (const [name, keys, text] of [
    ["traffic", "Right Right Right Right Left", "20/s"],
    ["W", "Right Left Left", "1"],
  ]) {
    const input = page.getByRole("slider", { name, exact: true });
    for (const key of keys.split(" ")) await input.press(`Arrow${key}`, { delay: 70 });
    await settle(page);
    assert.equal(await input.getAttribute("aria-valuetext"), text);
  }
});
