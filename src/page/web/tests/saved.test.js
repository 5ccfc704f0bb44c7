import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import {
  assertAccessible,
  button,
  eventsOf,
  json,
  layer,
  node,
  openAtEnd,
  pageTest,
  save,
  shows,
  timeLine,
  write,
} from "./browser.js";

const CONFLICT = [
  "put apple red",
  "partition node1 | node2,node3",
  "put apple left --via node1 --consistency one",
  "put apple right --via node2 --consistency one",
  "heal",
  "get apple --consistency all",
].join("; ");
const lecture = save("-c", CONFLICT);

const values = (page) => page.locator(".node .chip").allTextContents();
const seekCommand = (page, text) => page.locator(".command", { hasText: text }).locator(".time").click();
const position = async (page) => Number(await page.getByRole("slider").inputValue());

test("the page is below 300 KB, and has one place for data and its licences", () => {
  const page = readFileSync(new URL("../../page.html", import.meta.url), "utf8");
  assert.ok(Buffer.byteLength(page) < 300_000);
  assert.equal(page.split("KVSIM_DATA").length, 2);
  assert.match(page, /preact \d.*Permission is hereby granted.*uplot \d.*Permission is hereby granted/s);
});

pageTest("two writes conflict in a partition, and going back shows why", async (page) => {
  await openAtEnd(page, lecture);
  assert.deepEqual(await values(page), ["right", "right", "right"]);
  await shows(page, ".node del", "left");
  await assertAccessible(page);
  await button(page, "Why?").click();
  assert.deepEqual((await values(page)).slice(0, 2), ["left", "right"]);
  await shows(page, ".faults", "partition node1 | node2,node3");
  await shows(page, ".quorum", "1 of 3, 1 needed");
  await shows(page, ".reason", "The later timestamp wins: right replaces left");
  assert.deepEqual(await page.locator(".arrow.cut").allTextContents(), ["put left", "put left", "put right"]);
  await assertAccessible(page);
});

/** Steps back to the start, and returns the titles on the way, the first one first. */
async function titles(page) {
  const seen = [];
  for (let last; (await position(page)) !== last; await page.keyboard.press("ArrowLeft")) {
    last = await position(page);
    seen.unshift(await page.locator(".caption h2").textContent());
  }
  return [...new Set(seen.map((title) => title.trim()))];
}

pageTest("an update and a commit show their round trips", async (page) => {
  await openAtEnd(page, save("-c", "advance 1s; incr ann 100; begin; incr ann -10; incr bob 10; commit"));
  await shows(page, ".caption h2", "The transaction has committed after 11 round trips");
  const seen = await titles(page);
  for (const title of ["Round trip 1 of 2", "Round trip 2 of 2", "“create the record”: 1", "“place intents”: 2"])
    assert.ok(
      seen.some((text) => text.includes(title)),
      `${title} is not among ${seen.join(" | ")}`,
    );
});

pageTest("a commit shows all its keys and its record, with each intent beside the old value", async (page) => {
  await page.goto(save("-c", "mput ann 100 bob 50 rate 3; begin; get rate; incr ann -10; incr bob 10; commit"));
  await page.locator(".command .time").last().click();
  const seen = new Set();
  while ((await position(page)) < 10000) {
    await page.keyboard.press("ArrowRight");
    const rows = await page.locator(".row-of-key").evaluateAll((rows) => {
      const cell = (it) => [...it.querySelectorAll(".chip, .note")].map((part) => part.textContent).join(">");
      return rows.map((row) =>
        [row.firstChild.textContent, ...new Set([...row.querySelectorAll("li")].map(cell))].join(" "),
      );
    });
    seen.add(rows.join(", "));
  }
  const steps = [
    "record, ann 100, bob 50, rate 3",
    "record pending, ann 100, bob 50, rate 3",
    "record pending, ann 100>90, bob 50>60, rate 3",
    "record committed, ann 100>90, bob 50>60, rate 3",
    "record committed, ann 90, bob 60, rate 3",
  ];
  assert.deepEqual(
    [...seen].filter((step) => steps.includes(step)),
    steps,
  );
  await shows(page, ".record li", "deleted");
  await shows(page, ".commit figcaption", "The commit is over");
  await assertAccessible(page);
  await button(page, "Show the ring").click();
  await page.locator(".dial").waitFor();
});

pageTest("an unfinished commit stays in the picture while faults and reads deal with it", async (page) => {
  const commit = "mput ann 100 bob 100; begin; incr ann -10; incr bob 10; latency 170ms; commit";
  const script = `# chapter: Unfinished\n${commit}\nkill node3; latency 1ms; mget ann bob; get other\n`;
  await page.goto(save("lesson", write("unfinished.kvsim", script)));
  const [ann, bob] = [1, 2].map((row) => page.locator(".row-of-key").nth(row).locator("li:not(.down)").first());
  await page.locator(".command", { hasText: "latency 1ms" }).locator(".time").click();
  await shows(page, ".caption h2", "node3 is down. The record is pending, and 2 keys have an intent");
  assert.deepEqual(await ann.locator(".chip").allTextContents(), ["100", "90"]);
  await page.locator(".command .time").last().click();
  assert.equal(Number(await ann.textContent()) + Number(await bob.textContent()), 200);
  await page.keyboard.press("End");
  await page.locator(".dial").waitFor();
});

pageTest("a stale read is explained, and a node shows its writes and beliefs", async (page) => {
  await openAtEnd(
    page,
    save(
      // The hint would be delivered during the disk read.
      "--miss-cost=0s",
      "-c",
      "put apple red; kill node2; put apple green; advance 6s; restart node2; get apple --via node2 --consistency one",
    ),
  );
  await page.keyboard.press("w");
  await shows(page, ".reason", "heard only from node2, and returned red");
  await node(page, "node1").click();
  for (const text of ["1 for node2", "green"]) await shows(page, ".details", text);
  // By the time of the read, gossip has told node1 that node2 is back.
  await seekCommand(page, "restart node2");
  await shows(page, ".details", /Dead\s*node2/);
  await assertAccessible(page);
});

const LAYERS = ["Memory", "Operating system's buffer", "Disk"];
const inside = (page) => Promise.all(LAYERS.map((name) => layer(page, name)));

pageTest("a hit moves its entry to the front, and a miss evicts the last", async (page) => {
  const commands = "mput a 1 b 2 c 3; advance 1s; mget a b; drop 1%; get a; heal; get c";
  await page.goto(save("--nodes", "1", "--cache-entries", "2", "-c", commands));
  await seekCommand(page, "drop 1%");
  assert.deepEqual(await inside(page), ["b 2, a 1", "empty", "a 1, b 2, c 3"]);
  await seekCommand(page, "heal");
  assert.equal(await layer(page, "Memory"), "a 1, b 2");
  await shows(page, ".news", "Hit: a");
  await page.keyboard.press("End");
  assert.equal(await layer(page, "Memory"), "c 3, a 1, b 2 (evicted)");
  await assertAccessible(page);
});

pageTest("fsync moves records to disk, a crash clears memory, and a power loss the buffer too", async (page) => {
  const writes = "put a 1; advance 1s; get a; put b 2";
  for (const [commands, expected] of [
    ["advance 1ms", ["a 1", "b 2", "a 1"]],
    ["advance 1s", ["a 1", "empty", "a 1, b 2"]],
    ["kill node1", ["empty", "b 2", "a 1"]],
    ["kill node1 --power-loss", ["empty", "b 2 (lost)", "a 1"]],
  ]) {
    await openAtEnd(page, save("--nodes", "1", "-c", `${writes}; ${commands}`));
    assert.deepEqual(await inside(page), expected, commands);
  }
});

const repeated = (count, text) => Array.from({ length: count }, (_, n) => text(n)).join(" ");

pageTest("a value is not shown after a write that the recording lacks", async (page) => {
  const others = repeated(70, (n) => `put k${n} v;`);
  const overwrite = `mput ${repeated(601, (n) => `m${n} v`)} apple new`;
  await openAtEnd(page, save("-c", `put apple old; ${others} where apple; ${overwrite}; advance 1s; where apple`));
  await shows(page, ".caption h2", "apple belongs on");
  assert.deepEqual(await values(page), []);
  await seekCommand(page, "mput");
  assert.deepEqual(await values(page), ["old", "old", "old"]);
});

/** Moves back along the timeline until the text of node1, with that of pointing at it, matches. */
async function rewindUntil(page, pattern) {
  const end = Number(await timeLine(page).getAttribute("max"));
  const text = () => node(page, "node1").evaluate((card) => `${card.textContent} ${card.title}`);
  for (let percent = 99; percent > 0 && !pattern.test(await text()); percent--) {
    await timeLine(page).fill(String(Math.round((end * percent) / 100)));
  }
  assert.match(await text(), pattern);
}

pageTest("a count that may have changed says when it was made", async (page) => {
  await openAtEnd(page, save("-c", "put a 1; fill 4999 --consistency all"));
  assert.match(await node(page, "node1").getAttribute("title"), /, 5,000 copies,/);
  await rewindUntil(page, /\d+ copies at 0\.\d\d s/);
});

pageTest("hints and a node's panel say when they were counted", async (page) => {
  await openAtEnd(page, save("-c", "kill node2; advance 10s; put a 1; fill 5000 --via node1"));
  assert.match(await node(page, "node1").textContent(), /\d+ hints(?! at)/);
  await rewindUntil(page, /\d+ hints at 10\.\d\d s/);
  await node(page, "node1").click();
  await shows(page, ".details dl", /Counted at10\.\d{6} s/);
});

pageTest("a commit does not show a value that is not recorded as empty", async (page) => {
  await openAtEnd(page, save("-c", "begin; put ann 1; put bob 1; commit; disk node1 full; put ann 5"));
  const ann = page.locator(".row-of-key", { hasText: "ann" }).locator(".chip, .note");
  assert.deepEqual(await ann.allTextContents(), ["not recorded", "5", "5"]);
});

pageTest("a card claims nothing that a TTL, a full disk or a power loss may have taken", async (page) => {
  const card = () => node(page, "node1").getAttribute("title");
  await openAtEnd(page, save("-c", "put a 1 --ttl 50ms; advance 1s"));
  assert.match(await card(), /at most 1 copy, holds \(expired\)$/);
  await seekCommand(page, "advance");
  assert.ok((await values(page)).includes("1"));

  await openAtEnd(page, save("-c", "put a 1; disk node1 full; put a 2"));
  assert.deepEqual(await values(page), ["2", "2"]);
  assert.doesNotMatch(await page.textContent(".caption h2"), /every replica/);

  await openAtEnd(page, save("-c", "put a 1; advance 1s; put b 1 --consistency all; kill node1 --power-loss"));
  assert.match(await card(), /2 copies at 1\.01 s$/);
});

pageTest("no replica is said to lack a write because the recording has dropped its changes", async (page) => {
  const series = repeated(150, (n) => `put k${n} v;`);
  await page.goto(save("-c", `put apple red; ${series} advance 1ms; ${series}`));
  while (!(await page.textContent(".caption h2")).includes("acknowledged")) await page.keyboard.press("ArrowRight");
  assert.equal((await page.textContent(".caption h2")).trim(), "The write is acknowledged");
});

pageTest("a click or the log command shows the inside of a node, without internal records", async (page) => {
  await openAtEnd(page, save("-c", "put a 1; del a; incr n; advance 1s; log node2"));
  await shows(page, ".caption h2", "Inside node2");
  assert.match(await layer(page, "Disk"), /^a 1 \(replaced\), a tombstone, n 1$/);
  await button(page, "Show the ring").click();
  await page.locator(".dial").waitFor();
  await node(page, "node3").click();
  await page.getByRole("figure", { name: "Inside node3" }).waitFor();
});

pageTest("a power loss takes the dots and the values that it has lost", async (page) => {
  const loss = "mput a 1 b 1 c 1; advance 1s; del c; put d 1; put a 2; kill node1 --power-loss";
  const seen = [];
  for (const commands of [loss, `${loss}; restart node1`]) {
    await openAtEnd(page, save("--nodes", "1", "--seed", "4", "-c", `${commands}; where a`));
    const dots = await page.locator(".dots .keys").getAttribute("d");
    seen.push([dots.split("h0").length - 1, ...(await values(page))]);
  }
  // With this seed all three writes are lost. Only the restart brings c back.
  assert.deepEqual(seen, [
    [2, "1"],
    [3, "1"],
  ]);
  await openAtEnd(page, save("-c", "put a 1 --consistency all; kill node1; kill node2; kill node3 --power-loss"));
  assert.equal(await page.locator(".dots .keys").count(), 1, "the logs of dead nodes count");
});

pageTest("a command with several keys has a title that names each", async (page) => {
  await openAtEnd(page, save("-c", "mput ann 90 bob 100; mget ann bob"));
  const seen = (await titles(page)).map((title) => title.replace(/\s/g, " "));
  assert.equal(seen.at(-1), "The reads return ann = 90 and bob = 100");
  assert.ok(seen.includes("The writes of ann and bob are acknowledged"), seen.join(" | "));
  assert.ok(!seen.some((title) => title.startsWith("The read returns")));
});

pageTest("a dead coordinator sends the client nothing", async (page) => {
  const script = "# chapter: Orphan\ngoto 10ms; put a 1 --via node1; goto 10100us; kill node1; advance 3s\n";
  await openAtEnd(page, save("lesson", write("orphan.kvsim", script)));
  await shows(page, ".client .reply", "no answer");
  assert.equal(await page.locator(".client .reply path").count(), 0);
  await shows(page, ".caption h2", "node1 died, so the client timed out");
  assert.ok((await titles(page)).includes("The coordinator node1 died, and the client still waits"));
});

pageTest("a report of clients is readable on a phone, and the curve says why it falls at the end", async (page) => {
  await page.setViewportSize({ width: 390, height: 844 });
  const hot = "clients 60 --mix 0/100 --for 500ms --keys 20; advance 1s";
  await openAtEnd(page, save("--nodes", "9", "--capacity", "500", "-c", hot));
  await shows(page, ".curve .event", "no new requests");
  await shows(page, ".answer dl", /p99[\d.]+ ms/);
  const isReadable = (it) => it.scrollWidth <= it.clientWidth && parseFloat(getComputedStyle(it).fontSize) > 12;
  for (const part of await page.locator(".answer > *").all()) assert.ok(await part.evaluate(isReadable));
});

pageTest("help fits a phone", async (page) => {
  await page.setViewportSize({ width: 390, height: 844 });
  await openAtEnd(page, save("-c", "help"));
  await shows(page, ".answer .terms", "write a key");
  for (const part of await page.locator(".answer > *").all())
    assert.ok(await part.evaluate((it) => it.scrollWidth <= it.clientWidth));
});

pageTest("no label covers another, or a text of the client", async (page) => {
  await page.setViewportSize({ width: 390, height: 844 });
  for (const commands of ["kill node1; kill node3; put apple green --consistency one", "put visits 5; incr visits"]) {
    await openAtEnd(page, save("-c", commands));
    const boxes = await page
      .locator(".message, .fate, .client span")
      .evaluateAll((all) => all.map((it) => it.getBoundingClientRect().toJSON()));
    const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top + 1 < b.bottom && b.top + 1 < a.bottom;
    assert.ok(boxes.length > 2 && !boxes.some((a, i) => boxes.slice(i + 1).some((b) => overlap(a, b))), commands);
  }
});

pageTest("the slider, the buttons and the keys move through time", async (page) => {
  await page.goto(lecture);
  assert.equal(await page.locator(".answer").count(), 0);
  await page.locator(".marks button").first().click();
  await shows(page, ".caption", "partition");
  const mark = await position(page);
  await button(page, "Step").click();
  assert.ok((await position(page)) > mark);
  await button(page, "Step back").click();
  assert.equal(await position(page), mark);
  await page.getByRole("slider").fill("10000");
  await shows(page, ".caption", "get apple");
  for (const key of ["Home", "n", "n", "p", "ArrowRight", "ArrowLeft"]) await page.keyboard.press(key);
  assert.equal(await position(page), mark);
  for (const key of ["+", "+", "Space"]) await page.keyboard.press(key);
  await shows(page, ".caption h2", "Conflict");
});

pageTest("the bar of an operation fills step by step", async (page) => {
  await page.goto(save("-c", "put apple red --consistency all"));
  const seen = new Set();
  while ((await position(page)) < 10000) {
    await page.keyboard.press("ArrowRight");
    for (const text of await page.locator(".quorum strong").allTextContents()) seen.add(text);
  }
  assert.deepEqual(
    [...seen],
    [0, 1, 2, 3].map((acks) => `${acks} of 3, 3 needed`),
  );
  await page.click(".quorum");
  assert.equal(await page.locator(".arrow.delivered").count(), 4);
});

pageTest("the figures are those of --format json", async (page) => {
  const args = ["--nodes", "5", "-c", "clients 5 --for 200ms; advance 1s; stats"];
  const answers = json(...args);
  const stats = answers.at(-1);
  await openAtEnd(page, save(...args));
  await shows(page, ".clock", (answers.find(({ command }) => command === "advance").virtual_us / 1e6).toFixed(3));
  // The preload comes before the run, so the timeline leaves it out.
  const ok = stats.operations.ok - answers.find(({ preloaded }) => preloaded).preloaded;
  await shows(page, ".totals", new RegExp(`: ${ok} ok, ${stats.operations.failed} failed$`));
  await page.locator(".plot canvas").waitFor();
  for (const { id, keys, log_bytes } of stats.nodes) {
    await node(page, id).click();
    await shows(page, ".details", `Copies${keys}Log${log_bytes.toLocaleString("en-US")} bytes`);
  }
  await assertAccessible(page);
});

pageTest("the page says that its marks are only a sample", async (page) => {
  await page.goto(
    save("-c", "partition node1 | node2,node3; advance 6s; clients 20 --for 1s --consistency one; advance 1s"),
  );
  await shows(page, ".plot-caption", "marks only a sample");
  await assertAccessible(page);
});

pageTest("keys, values and names are only text", async (page) => {
  const value = "</script><script>alert(1)</script>";
  await openAtEnd(
    page,
    save("-c", `addnode constructor; put __proto__ "${value}" --consistency all; put "<img src=x>" "<!--"`),
  );
  await button(page, "__proto__").click();
  assert.deepEqual(await values(page), [value, value, value]);
  await node(page, "constructor").click();
  await shows(page, ".details", "128 virtual nodes");
  await button(page, "Its messages").click();
  await shows(page, ".diagram", value);
  assert.equal(await page.locator("#page script, img").count(), 0);
  await assertAccessible(page);
});

pageTest("a saved lesson judges its question, and plays its solution on request", async (page) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await page.goto(save("lesson", "1"));
  const events = eventsOf(page.url());
  const [question, exercise] = ["question", "exercise"].map((type) => events.find((event) => event.type === type));
  while (await button(page, "Continue").isEnabled()) await button(page, "Continue").click();
  await page
    .locator(".choice")
    .nth(question.correct ? 0 : 1)
    .click();
  await shows(page, ".verdict", `The answer is ${"abcdef"[question.correct]}. ${question.why}`);
  while ((await page.textContent(".step-text h2")) !== "Exercise") await button(page, "Continue").click();
  await shows(page, ".step-text", "only plays a recording");
  assert.ok(!(await page.innerText("body")).includes(exercise.solution[0]));
  await button(page, "Show the solution").click();
  await shows(page, ".caption", exercise.solution[0]);
  await assertAccessible(page);
});

pageTest("an overload shows its queue and its plots", async (page) => {
  const load = "clients --rate 250 --for 4s --every 500ms; advance 1s; slow node1 2x; advance 1s; heal; advance 3500ms";
  const flags = ["--nodes", "1", "--capacity", "100", "-c", `${load}; metrics`];
  const { queued } = json(...flags).at(-1).queues;
  await openAtEnd(page, save(...flags));
  await shows(page, ".node .queue", `${queued - 1} queued`);
  await page.locator(".node").click();
  await shows(page, ".details", `${queued - 1} requests`);
  await page.keyboard.press("Escape");
  const plots = eventsOf(save(...flags)).flatMap((event) => event.plots ?? []);
  assert.equal(plots.filter(({ svg }) => svg.includes("slow node1 2x")).length, 2);
  await assertAccessible(page);
});

pageTest("while clients run, goodput and queues take the stage", async (page) => {
  const flags = ["--nodes", "9", "--capacity", "500", "-c"];
  const hot = "clients 60 --mix 0/100 --for 1s --keys 1; advance 500ms; advance 1s";
  await page.goto(save(...flags, hot));
  await page.locator(".command .time").last().click();
  const busy = await page.textContent(".caption h2");
  const goodput = parseInt(await page.textContent(".goodput b"));
  assert.ok(goodput > 400 && goodput < 600, goodput);
  assert.ok((await page.locator(".curve svg").boundingBox()).height > 400);
  const withBars = (part) =>
    page
      .locator(".node")
      .evaluateAll(
        (all, part) =>
          all
            .filter((node) => node.querySelector(".meter").style.getPropertyValue(part) > 0.5)
            .map((node) => node.title.split(",")[0]),
        part,
      );
  const { replicas } = eventsOf(page.url()).find(({ type }) => type === "start");
  assert.deepEqual(await withBars("--fill"), replicas.sort());
  assert.deepEqual(busy.match(/node\d/g), replicas);
  await assertAccessible(page);

  await page.keyboard.press("End");
  await shows(page, ".caption h2", "The clients have ended");
  assert.deepEqual([await withBars("--fill"), await withBars("--peak")], [[], replicas]);
  await button(page, "Show the ring").click();
  await page.locator(".dial").waitFor();
});

pageTest("the clients give way to a typed request, and to a fault after their end", async (page) => {
  await page.goto(save("-c", "clients 2 --for 300ms; advance 100ms; get apple; kill node1; advance 2s; kill node2"));
  const seen = [];
  while ((await position(page)) < 10000) {
    await page.keyboard.press("PageDown");
    seen.push([await page.textContent(".details-line code"), await page.locator(".curve").count()].join());
  }
  assert.deepEqual([...new Set(seen)].slice(1), [
    "advance 100ms,1",
    "get apple,0",
    "kill node1,1",
    "advance 2s,1",
    "kill node2,0",
  ]);
});

pageTest("a page has a chapter for each cluster", async (page) => {
  await openAtEnd(page, save("lesson", fileURLToPath(new URL("../../../repl/lessons/lessons.kvsim", import.meta.url))));
  const first = await page.title();
  await button(page, "Next chapter").click();
  assert.notEqual(await page.title(), first);
  await page.getByLabel("Chapter").selectOption("0");
  assert.equal(await page.title(), first);
});

pageTest("the heading follows the chapters on one cluster", async (page) => {
  await page.goto(save("demo"));
  const [{ title, events }] = JSON.parse(await page.textContent("#data")).recordings;
  await shows(page, "h1", title);
  await page.keyboard.press("End");
  await shows(page, "h1", events.findLast(({ type }) => type === "chapter").text);
});

pageTest("a lesson has code, bold words and links", async (page) => {
  const text = "Type `get a` **now**: [Dynamo](https://example.org/d), https://example.org. [no](javascript:alert(1))";
  await page.goto(save("lesson", write("markup.kvsim", `# chapter: Markup\n#: ${text}\nput a 1\n`)));
  const parts = await page
    .locator(".paragraph > *")
    .evaluateAll((all) => all.map((it) => [it.tagName, it.textContent, it.href]));
  assert.deepEqual(parts, [
    ["CODE", "get a", undefined],
    ["B", "now", undefined],
    ["A", "Dynamo", "https://example.org/d"],
    ["A", "https://example.org", "https://example.org/"],
  ]);
});

pageTest("messages stand still with reduced motion", async (page) => {
  const picture = () => page.locator(".wires").first().innerHTML();
  for (const reducedMotion of ["no-preference", "reduce"]) {
    await page.emulateMedia({ reducedMotion });
    await page.goto(lecture);
    while (!(await page.textContent(".details-line")).includes("receives")) await page.keyboard.press("ArrowRight");
    const before = await picture();
    await page.getByRole("slider").fill(String((await position(page)) + 10));
    assert.equal((await picture()) === before, reducedMotion === "reduce");
  }
  assert.equal(await page.evaluate(() => document.getAnimations().length), 0);
});
