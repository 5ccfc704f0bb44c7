// The picture against the engine: its counts, its geometry, its motion, its sliders and its windows.
import assert from "node:assert/strict";
import {
  assertAccessible,
  button,
  json,
  node,
  openAtEnd,
  openUi,
  pageTest,
  save,
  saveSvg,
  shows,
  skipTo,
  timeLine,
  type,
  write,
} from "./browser.js";

const grouped = (number) => number.toLocaleString("en-US");
const title = async (page) => (await page.textContent(".caption h2")).trim();
/** Pointing at a node tells its number of copies. */
const counts = (page, nodes = page.locator(".node")) =>
  nodes.evaluateAll((all) => all.map(({ title }) => /[\d,]*\d cop(y|ies)/.exec(title)[0]));
/** Saves commands after a paragraph. Only such a step has all the drawings of a join. */
const saveStep = (commands, ...args) => save("run", write("step.kvsim", `#: Look.\n${commands}\n`), ...args);
const copiesOf = (stats) => stats.nodes.map(({ keys }) => `${grouped(keys)} ${keys === 1 ? "copy" : "copies"}`);

/** Returns the keys that lack a dot at their angle, in the hue of their primary and under one of its arcs. */
function misplaced(page, placements) {
  return page.evaluate((placements) => {
    const dots = [...document.querySelectorAll(".dots .keys")].flatMap((path) =>
      [...path.getAttribute("d").matchAll(/M(\S+) (\S+?)h0/g)].map(([, x, y]) => ({
        angle: Math.atan2(x, -y),
        hue: getComputedStyle(path).stroke + getComputedStyle(path).color,
      })),
    );
    // Coordinates have one decimal.
    const ROUNDING = 0.0008;
    const isPlaced = ({ hash, replicas }) => {
      const angle = (Number(BigInt(`0x${hash}`)) / 2 ** 64) * 2 * Math.PI;
      const arcs = document.querySelector(`.range[data-node="${replicas[0]}"]`);
      const hue = getComputedStyle(arcs).stroke + getComputedStyle(arcs).color;
      const isOnArc = (at) => arcs.isPointInStroke(new DOMPoint(156 * Math.sin(at), -156 * Math.cos(at)));
      return (
        dots.some((dot) => dot.hue === hue && Math.cos(dot.angle - angle) > Math.cos(ROUNDING)) &&
        [0, -ROUNDING, ROUNDING].some((offset) => isOnArc(angle + offset))
      );
    };
    return { dots: dots.length, keys: placements.filter((key) => !isPlaced(key)).map(({ key }) => key) };
  }, placements);
}

for (const vnodes of ["1", "8", "128"]) {
  const cluster = ["--nodes", "5", "--vnodes", vnodes];

  pageTest(`with ${vnodes} virtual nodes, each dot lies on its primary's arc`, async (page) => {
    const fill = "fill 300; del key7; put brief 1 --ttl 1s; advance 2s; del brief; advance 1s";
    const keys = Array.from({ length: 300 }, (_, i) => `key${i + 1}`).filter((key) => key !== "key7");
    const answers = json(...cluster, "-c", `${fill}; stats; ${keys.map((key) => `where ${key}`).join("; ")}`);
    const placements = answers.filter(({ command }) => command === "where");
    await openAtEnd(page, save(...cluster, "-c", `${fill}; where key300`));
    assert.deepEqual(await misplaced(page, placements), { dots: 299, keys: [] });
    assert.deepEqual(await counts(page), copiesOf(answers.find(({ command }) => command === "stats")));

    const [first, second, third] = placements.at(-1).replicas;
    assert.equal(await title(page), `key300 belongs on ${first}, ${second} and ${third}`);
    assert.equal(await node(page, third).locator(".rank").textContent(), "3rd");
    assert.equal(await page.locator(".walk text", { hasText: "magnified" }).count(), Number(vnodes === "128"));
    await assertAccessible(page);
  });

  for (const change of ["addnode node6", "removenode node2"]) {
    pageTest(`with ${vnodes} virtual nodes, ${change} has the engine's counts`, async (page) => {
      const commands = `fill 1000; stats; ${change}; stats`;
      const [, before, report, after] = json(...cluster, "-c", commands);
      const { keys, on_ring, by_modulo } = report.new_primaries;
      await openAtEnd(page, saveStep(commands, ...cluster));
      assert.match(await title(page), new RegExp(`: ${on_ring} of ${grouped(keys)} keys get a new primary$`));
      await shows(page, ".caption", `Of 3,000 copies, ${grouped(report.copied)} moved`);
      await shows(page, ".movement h3", `With hash mod N: ${by_modulo} of`);

      const [ring, modulo] = await page.locator(".movement section").all();
      const flow = await ring.locator(".flow").textContent();
      assert.ok(flow.includes("arrows count primaries"));
      const primaries = (stats, id) => stats.nodes.find((node) => node.id === id)?.primaries ?? 0;
      for (const id of new Set([...before.nodes, ...after.nodes].map(({ id }) => id))) {
        const shown = await ring.locator(`[data-node=${id}] .counts`).textContent();
        assert.equal(shown, `${primaries(before, id)} → ${primaries(after, id)}`);
      }
      const scales = [];
      for (const [panel, moved] of [
        [ring, on_ring],
        [modulo, by_modulo],
      ]) {
        const ribbons = await panel
          .locator(".ribbon")
          .evaluateAll((all) =>
            all.map((path) => [
              Number(/(\d+) keys?$/.exec(path.previousSibling.textContent)[1]),
              path.getAttribute("stroke-width"),
            ]),
          );
        assert.equal(
          ribbons.reduce((sum, [keys]) => sum + keys, 0),
          moved,
        );
        const dots = await panel
          .locator(".moves")
          .evaluateAll((all) => all.map((path) => path.getAttribute("d")).join(""));
        assert.equal(dots.split("h0").length - 1, moved);
        scales.push(...ribbons.filter(([, width]) => width > 2).map(([keys, width]) => width / keys));
      }
      assert.ok(Math.max(...scales) / Math.min(...scales) < 1.06, "all ribbons have one scale");
    });
  }
}

pageTest("a saved picture has the drawings of the page", async (page) => {
  const shapes = (selector) =>
    page
      .locator(`${selector} :is(path, circle)`)
      .evaluateAll((all) => all.map((it) => it.getAttribute("d") ?? it.getAttribute("cx")));
  for (const commands of ["fill 200; where apple", "fill 200; addnode node4"]) {
    await openAtEnd(page, saveStep(commands));
    const drawn = await shapes(".figure");
    const svg = saveSvg("-c", commands);
    assert.ok(drawn.length > 20);
    assert.deepEqual(
      drawn.filter((shape) => !svg.includes(`"${shape}"`)),
      [],
    );
  }
});

pageTest("keys travel with the time line, and take their new hue on arrival", async (page) => {
  await page.goto(saveStep("fill 200; addnode node4"));
  await button(page, "Transcript and timeline").click();
  await page.addStyleTag({ content: "* { transition: none !important }" });
  await timeLine(page).press("End");
  const style = (selector, name) =>
    page
      .locator(selector)
      .first()
      .evaluate((it, name) => getComputedStyle(it)[name], name);
  const frames = [];
  while (await page.locator(".movement").count()) {
    frames.unshift([await style(".travels", "strokeDashoffset"), await style(".moves", "color")]);
    await page.keyboard.press("ArrowLeft");
  }
  assert.equal(new Set(frames.map(([place]) => place)).size, 3);
  await page.keyboard.press("End");
  await assertAccessible(page);
  await button(page, "Show the ring").click();
  assert.equal(frames.at(-1)[1], await style('.range[data-node="node4"]', "color"));
  assert.notEqual(frames[0][1], frames.at(-1)[1]);
});

pageTest("a fill plays in two seconds, also with few frames", async (page) => {
  // The test draws each frame itself, and says what time it is.
  await page.addInitScript(() => {
    let [now, next, waiting] = [0, 0, new Map()];
    performance.now = () => now;
    window.requestAnimationFrame = (draw) => (waiting.set(++next, draw), next);
    window.cancelAnimationFrame = (id) => waiting.delete(id);
    window.drawFrame = (ms) => {
      const due = waiting;
      [now, waiting] = [now + ms, new Map()];
      due.forEach((draw) => draw(now));
    };
  });
  await page.goto(save("-c", "fill 3000; addnode node4"));
  await page.keyboard.press("Space");
  for (let frame = 0; frame < 4; frame++) await page.evaluate(() => window.drawFrame(500));
  assert.equal(await page.textContent(".details-line code"), "addnode node4");
  for (let frame = 0; frame < 8; frame++) await page.evaluate(() => window.drawFrame(500));
  assert.match(await title(page), /^node4 joins/);
});

pageTest("PageDown stops at a join, whose strips show why the keys move", async (page) => {
  await page.goto(saveStep("fill 200; addnode node4; get key1"));
  await button(page, "Transcript and timeline").click();
  await timeLine(page).press("Home");
  const strips = new Set();
  while ((await timeLine(page).inputValue()) !== "10000") {
    await page.keyboard.press("PageDown");
    strips.add(await page.locator(".strip").count());
  }
  assert.deepEqual([...strips], [0, 2]);
});

pageTest("a card counts a copy as soon as it shows its value", async (page) => {
  await page.goto(save("-c", "put apple red"));
  const seen = new Set();
  while ((await timeLine(page).inputValue()) !== "10000") {
    await page.keyboard.press("ArrowRight");
    for (const count of await counts(page, page.locator(".node", { hasText: "red" }))) seen.add(count);
  }
  assert.deepEqual([...seen], ["1 copy"]);
});

pageTest("a request begins and ends at the client, also with five replicas", async (page) => {
  await page.goto(save("--nodes", "5", "--replicas", "5", "-c", "put apple red --consistency all"));
  const seen = [];
  while ((await timeLine(page).inputValue()) !== "10000") {
    await page.keyboard.press("ArrowRight");
    seen.push((await page.locator(".client span").allTextContents()).filter(Boolean).join(", "));
  }
  assert.deepEqual([...new Set(seen)], ["", "put red", "put red, acknowledged"]);
  assert.equal(await page.locator('.fate[title="stored"]').count(), 4);
  assert.equal(await title(page), "The write is acknowledged, and every replica has it");
});

pageTest("the title is true at each moment, and an error is shown once", async (page) => {
  const commands = "kill node3; put a 1; partition node1; put a 2 --via node1";
  await page.goto(save("lesson", write("titles.kvsim", `# chapter: Titles\n${commands}\n`)));
  const seen = new Set();
  while ((await timeLine(page).inputValue()) !== "10000") {
    await page.keyboard.press("PageDown");
    seen.add(await title(page));
  }
  assert.deepEqual(
    [...seen],
    [
      "node3 is down",
      "The write is acknowledged; node3 does not have it",
      "A partition cuts node1 off from node2 and node3; node3 is down",
      "The write is not acknowledged: it has 1 of the 2 responses needed Why?",
    ],
  );
  assert.equal((await page.innerText("body")).match(/KV-E/g).length, 1);
});

/** Takes a slider to a share of its length, and does not let go. */
async function drag(page, label, share) {
  const { x, y, width, height } = await page.getByLabel(label, { exact: true }).boundingBox();
  await page.mouse.move(x + width / 2, y + height / 2);
  await page.mouse.down();
  await page.mouse.move(x + 2 + (width - 4) * share, y + height / 2, { steps: 4 });
}

pageTest("a slider previews while it is dragged, and then replays the session", async (page, t) => {
  const commands = "fill 300; advance 1s";
  const expected = copiesOf(json("--nodes", "5", "--vnodes", "1", "-c", `${commands}; stats`).at(-1));
  await openUi(page, t, "--nodes", "5");
  await type(page, commands);
  await skipTo(page, ".caption", "advance 1s");
  await drag(page, "virtual nodes", 0);
  await shows(page, ".caption h2", "With 1 virtual node per node and 3 replicas");
  await shows(page, ".caption code", "config vnodes 1");
  assert.deepEqual(await counts(page), expected);
  assert.equal(await page.locator(".arcs circle").count(), 5);

  await page.mouse.up();
  await shows(page, "body", "Each node has 1 virtual node (was 128)");
  assert.deepEqual(await counts(page), expected);
  await assertAccessible(page);
});

pageTest("with a data directory the ring's sliders only preview, but R and W apply", async (page, t) => {
  await openUi(page, t, "--data-dir", "sliders");
  await drag(page, "replicas", 0);
  await page.mouse.up();
  await shows(page, ".caption", "Only a preview: sliders do not change a data directory");
  await button(page, "End the preview").click();
  assert.equal(await page.getByLabel("replicas").getAttribute("aria-valuetext"), "3");

  await drag(page, "R", 0);
  await shows(page, ".caption h2", "The read can miss the write");
  await shows(page, ".caption code", "consistency --read one");
  await page.mouse.up();
  await type(page, "get apple");
  await skipTo(page, ".quorum", "1 needed");
  await shows(page, ".overlap", "W + R ≤ 3");
  assert.equal(await page.locator(".scenarios").count(), 0, "a scenario would overwrite keys");
});

pageTest("kvsim ui finds any key among 100 nodes, and draws a sample of many keys", async (page, t) => {
  const text = Array.from({ length: 600 }, (_, i) => i).join("");
  const keys = ["a", "a/b", text.slice(0, 1024), "äpfel 🍎", "a\\xff"];
  const answers = json("--nodes", "100", "-c", keys.map((key) => `where '${key}'`).join("; "));
  await openUi(page, t, "--nodes", "100", write("many.kvsim", "fill 3000\n"));
  await shows(page, ".dots", "1 dot for 2 keys");
  for (const [i, key] of keys.entries()) {
    await page.fill("#key", key);
    await page.locator(`.caption h2[title="hash ${answers[i].hash}"]`).waitFor();
    const titles = await page.locator(".as-tile .node").evaluateAll((all) => all.map((it) => it.title));
    assert.deepEqual(titles.map((title) => title.split(",")[0]).sort(), answers[i].replicas.sort());
  }
  assert.equal(await page.locator(".as-dot").count(), 97);
  await assertAccessible(page);
});

pageTest("a saved page has no sliders, and says which keys it knows", async (page) => {
  await openAtEnd(page, save("-c", "put apple red; put pear green"));
  assert.equal(await page.getByRole("slider").count(), 1);
  await page.fill("#key", "apple");
  await shows(page, ".caption h2", "apple belongs on node2, node1 and node3");
  await page.fill("#key", "plum");
  await shows(page, ".caption h2", "does not know where plum belongs");
});

pageTest("each window has the ring, the play button and the prompt, and cuts no word", async (page, t) => {
  await openUi(page, t);
  await type(page, "partition node1; put apple minority --via node1");
  await skipTo(page, ".caption", "not acknowledged");
  for (const [width, height, leastRing] of [
    [1440, 900, 300],
    [900, 700, 210],
    [390, 844, 230],
  ]) {
    await page.setViewportSize({ width, height });
    await page.evaluate(async () => {
      for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame);
      scrollTo(0, 0);
    });
    const ring = await page.locator(".arcs").evaluate((arcs) => arcs.getScreenCTM().a * 328);
    assert.ok(ring >= leastRing, `the ring is ${ring} pixels wide at ${width}`);
    for (const selector of [".icon.play", "#prompt"]) {
      const box = await page.locator(selector).boundingBox();
      assert.ok(box.y + box.height <= height, `${selector} at ${width}`);
    }
    const cut = await page
      .locator("#page *:not(svg *, input)")
      .evaluateAll((all) =>
        all
          .filter((it) => getComputedStyle(it).overflowX === "hidden" && it.scrollWidth > it.clientWidth + 1)
          .map((it) => it.textContent),
      );
    assert.deepEqual(cut, [], `at ${width}`);
  }
});

pageTest("on a phone, an error stays in sight while one types", async (page, t) => {
  await page.setViewportSize({ width: 390, height: 844 });
  await openUi(page, t);
  await page.locator("#prompt").pressSequentially("kill node9");
  await page.keyboard.press("Enter");
  await skipTo(page, ".last-entry", "KV-E");
  const box = await page.locator(".last-entry").boundingBox();
  assert.ok(box.y > 0 && box.y + box.height < (await page.locator("#prompt").boundingBox()).y);
  assert.equal((await page.innerText("body")).split("KV-E").length, 2, "the error is shown once");
});

pageTest("cards show zones, and the nodes that a walk skips", async (page) => {
  const session = ["--nodes", "6", "--zones", "3", "-c", "where key2"];
  const { replicas } = json(...session).at(-1);
  await openAtEnd(page, save(...session));
  const zones = await page.locator(".node .zone").allTextContents();
  assert.deepEqual(
    zones,
    ["a", "b", "c", "a", "b", "c"].map((zone) => `zone ${zone}`),
  );

  const skipped = await page.locator(".node", { hasText: "skipped" }).locator(".name").allTextContents();
  assert.ok(skipped.length > 0 && skipped.every((name) => !replicas.includes(name)), String(skipped));
  assert.ok(await page.locator(".walk text", { hasText: "skip" }).count());
  await assertAccessible(page);

  await openAtEnd(page, save("-c", "where key2"));
  assert.equal(await page.locator(".node .zone").count(), 0);
});
