// An action in the sandbox does what the user means, once.
import assert from "node:assert/strict";
import { button, commands, node, openUi, pageTest, serve, shows, timeLine, type } from "./browser.js";

const clock = async (page) => parseFloat(await page.textContent(".clock"));
const timeOf = async (page, line) =>
  parseFloat(await page.locator(".command", { hasText: line }).locator(".time").textContent());
const slider = (page, name) => page.getByRole("slider", { name, exact: true });

/** Runs a line, and waits until its slow motion shows a request that has no quorum yet. */
async function beginSlowly(page, line) {
  await page.getByLabel("Speed").selectOption("0.25");
  await type(page, line);
  await shows(page, ".quorum", "waiting");
}

/** Waits until kvsim has handled all earlier inputs. */
async function settle(page) {
  const line = `where ${Math.random()}`;
  await type(page, line);
  await shows(page, ".command", line);
}

pageTest("after Pause, Power acts at the moment shown, and says so", async (page, t) => {
  await openUi(page, t, "--latency", "100ms");
  const start = await clock(page);
  await beginSlowly(page, "put color blue");
  await button(page, "Pause").click();
  await button(page, "kill node3 at the moment shown").click();
  await shows(page, ".notice", "Continued from");
  // The put needs a round trip of 200 ms.
  assert.ok((await timeOf(page, "kill node3")) < start + 0.2);
  await shows(page, ".answer", "Stored on node2 and node1");

  await button(page, "Undo").click();
  await page.locator(".command", { hasText: "kill" }).waitFor({ state: "detached" });
  assert.deepEqual(await commands(page), ["put color blue"]);
});

/** Each kind of button that causes a fault, with the start of its command. */
const FAULTS = {
  "kill node3": (page) => page.locator('.power[aria-label^="kill node3"]').click(),
  "pause node3": async (page) => {
    await node(page, "node3").click();
    await page.getByRole("button", { name: /^pause node3/ }).click();
    await button(page, "Close").click();
  },
  "partition node3": async (page) => {
    await button(page, "Cut the network").click();
    await node(page, "node3").click();
    await page.getByRole("button", { name: /^partition node3/ }).click();
  },
};

for (const [line, outcome] of [
  ["put fruit kiwi", /Stored on|KV-E20/],
  ["del fruit", /Deleted|KV-E20/],
  ["addnode node4", /Node added|KV-E/],
])
  pageTest(`no fault at any moment undoes \`${line}\``, async (page, t) => {
    // The picture moves only when the test says so.
    await page.clock.install();
    await openUi(page, t);
    await page.clock.pauseAt(Date.now() + 2_000);
    let trials = 0;
    for (const [fault, click] of Object.entries(FAULTS))
      for (let moment = 0; moment < 10; moment++) {
        await type(page, `reset --yes; put fruit trial${++trials}`);
        await shows(page, ".command", `trial${trials}`);
        await type(page, line);
        await shows(page, ".current .answer", outcome);
        for (let frames = 0; frames <= moment; frames++) await page.clock.fastForward(frames ? 170 : 20);
        if (await button(page, "Show the ring").count()) await button(page, "Show the ring").click();
        const isPaused =
          (trials + Math.floor((trials - 1) / 10)) % 2 === 0 && (await button(page, "Pause").count()) > 0;
        if (isPaused) await button(page, "Pause").click();

        await click(page);
        await shows(page, ".command", fault);
        const where = `${fault} at moment ${moment}, ${isPaused ? "paused" : "playing"}`;
        assert.deepEqual(
          (await commands(page)).filter((it) => it === line),
          [line],
          where,
        );
        const [, after] = (await page.innerText(".transcript")).split(line);
        assert.match(isPaused ? after : after.split(fault)[0], outcome, where);
      }
  });

pageTest("a button that the present has overtaken only brings the picture up to date", async (page, t) => {
  await openUi(page, t);
  await page.getByLabel("Speed").selectOption("0.25");
  await type(page, "kill node1; put a 1; put b 2; restart node1");
  await shows(page, ".command", "restart node1");
  await page.locator('.power[aria-label="restart node1"]').click();
  await page.locator(".node.down").waitFor({ state: "detached" });
  await settle(page);
  assert.equal(await page.locator(".answer.error").count(), 0);
  assert.equal((await commands(page)).filter((line) => line.includes("node1")).length, 2);
});

pageTest("Cut acts at the moment shown", async (page, t) => {
  await openUi(page, t, "--latency", "100ms");
  const start = await clock(page);
  await beginSlowly(page, "put color blue");
  await button(page, "Pause").click();
  await button(page, "Cut the network").click();
  await node(page, "node1").click();
  await button(page, "partition node1 | node2,node3 at the moment shown").click();
  await shows(page, ".notice", "Continued from");
  assert.ok((await timeOf(page, "partition")) < start + 0.2);
});

for (const [why, line, isPaused, ...args] of [
  ["slow motion alone", "put color blue", false],
  ["a later command", "put color blue; put size 9", true],
  ["a data directory", "put color blue", true, "--data-dir", "power"],
])
  pageTest(`Power acts in the present with ${why}`, async (page, t) => {
    await openUi(page, t, ...args);
    await beginSlowly(page, line);
    if (isPaused) await button(page, "Pause").click();
    await button(page, "kill node3").click();
    await shows(page, ".answer", "node3 is down");
    assert.deepEqual(await commands(page), [...line.split("; "), "kill node3"]);
    assert.equal(await page.locator(".answer", { hasText: "Stored on" }).count(), line.split("; ").length);
    assert.equal(await page.locator(".notice").count(), 0);
  });

pageTest("a kill in a pause while the intents are drawn solves the lesson on transactions", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await openUi(page, t);
  await type(page, "lesson 17; c");
  await shows(page, "h1", "Transactions");
  while ((await page.textContent(".step-text h2")) !== "Exercise") await button(page, "Continue").click();
  await page.emulateMedia({ reducedMotion: "no-preference" });
  await button(page, "commit").click();
  await page.locator(".commit .intent").first().waitFor();
  await button(page, "Pause").click();
  await page.locator(".power").click();
  await shows(page, ".verdict", "Solved");
});

pageTest("after Pause a command runs in the present, and a read in the past drops nothing", async (page, t) => {
  await openUi(page, t);
  await beginSlowly(page, "put color blue");
  await button(page, "Pause").click();
  assert.equal(await page.locator(".notice", { hasText: "drops" }).count(), 0);
  await button(page, "get color").click();
  await shows(page, ".answer", /^blue/);

  await timeLine(page).press("Home");
  await type(page, "mget color size");
  await shows(page, ".answer", "color = blue");
  assert.deepEqual(await commands(page), ["put color blue", "get color", "mget color size"]);
});

pageTest("in a data directory goto asks, and a refused change stays at its moment", async (page, t) => {
  await openUi(page, t, "--data-dir", "asking");
  await shows(page, "header", "Data in asking");
  await type(page, "put a 1; put b 2");
  await type(page, "goto 0");
  await shows(page, ".question", "Undo 2 commands? This also changes the data in asking.");
  await button(page, "No").click();
  await page.locator(".question").waitFor({ state: "detached" });
  assert.deepEqual(await commands(page), ["put a 1", "put b 2"]);

  await page.locator(".command .time").nth(1).click();
  const moment = await page.textContent(".clock");
  await type(page, "put c 3");
  await shows(page, ".notice", "Press Continue from here");
  await button(page, "Play").waitFor();
  assert.equal(await page.textContent(".clock"), moment);
  assert.ok(await button(page, "Continue from here").isEnabled());

  await button(page, "Go to the present").click();
  await type(page, "goto 0");
  await button(page, "Yes").click();
  await page.locator(".command", { hasText: "put b 2" }).waitFor({ state: "detached" });
});

pageTest("one back undoes one move of each slider", async (page, t) => {
  await openUi(page, t);
  await type(page, "consistency --write 3; clients --rate 5 --keys 5");
  await shows(page, ".traffic label", "5/s");
  const names = ["traffic", "virtual nodes", "replicas", "W", "R"];
  const values = () => Promise.all(names.map((name) => slider(page, name).getAttribute("aria-valuetext")));
  const before = await values();
  for (const name of names) {
    const known = (await commands(page)).length;
    await slider(page, name).press("ArrowLeft");
    await page.locator(".command").nth(known).waitFor();
    await settle(page);
    assert.notDeepEqual(await values(), before, name);
    await type(page, "back");
    await settle(page);
    assert.deepEqual(await values(), before, name);
  }
  assert.doesNotMatch(await page.innerText(".transcript"), /requests? succeeded/);
});

pageTest("a scenario overwrites no key, and one back undoes it", async (page, t) => {
  await openUi(page, t);
  await type(page, "mput apple mine key7 mine");
  await shows(page, ".command", "mput");
  for (const title of ["A node joins, and keys move", "A partition causes a conflict"]) {
    await button(page, title).click();
    await settle(page);
    await type(page, `mget apple key7 "${title}"`);
    await shows(page, ".answer", new RegExp(`apple = mine\\s+key7 = mine\\s+"${title}`));
    await type(page, "back");
    await settle(page);
    assert.doesNotMatch((await commands(page)).join(), /addnode|partition node|put apple2/);
  }
});

pageTest("a double click acts once", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await page.goto((await serve(t, "ui", "--no-open")).url);
  await button(page, "More").dblclick();
  await button(page, "advance 1s").dblclick();
  // A kill acts at the moment shown, and so could cut the advance short.
  await shows(page, ".command", "advance 1s");
  await timeLine(page).press("End");
  await button(page, "kill node2").dblclick();
  await settle(page);
  assert.deepEqual((await commands(page)).slice(1, -1), ["advance 1s", "kill node2"]);

  await type(page, "lesson 7");
  await button(page, "Continue").dblclick();
  await shows(page, ".step-text h2", "Question");
  await page.keyboard.press("/");
  await settle(page);
  assert.equal(await page.locator(".chosen").count(), 0);
});
