// The circle of nodes: its layout, its messages, its controls, and the scenes that a lesson names.
import assert from "node:assert/strict";
import {
  assertAccessible,
  button,
  node,
  openAtEnd,
  openUi,
  pageTest,
  save,
  serve,
  shows,
  type,
  write,
} from "./browser.js";

const boxes = (page, selector) =>
  page.locator(selector).evaluateAll((all) => all.map((it) => it.getBoundingClientRect().toJSON()));
const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
const contains = (outer, inner) =>
  outer.left <= inner.left && inner.right <= outer.right && outer.top <= inner.top && inner.bottom <= outer.bottom;
const nextFrames = (page) =>
  page.evaluate(async () => {
    for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame);
  });

async function openSandbox(page, t, ...args) {
  await page.goto((await serve(t, "ui", "--no-open", ...args)).url);
  await node(page, "node1").waitFor();
}

/** Opens a saved lesson, and shows the step with a headline at its end. */
async function openStep(page, lesson, headline) {
  await page.goto(save("lesson", lesson));
  await goToStep(page, headline);
}

async function goToStep(page, headline) {
  while (!(await page.locator(".caption h2", { hasText: headline }).count())) {
    const choice = page.locator(".step-text .choice:enabled").first();
    if (await choice.count()) await choice.click();
    await button(page, "Continue").click();
  }
  // Going back shows a step finished.
  const choice = page.locator(".step-text .choice:enabled").first();
  if (await choice.count()) await choice.click();
  await button(page, "Continue").click();
  await button(page, "Back").click();
  await shows(page, ".caption h2", headline);
}

pageTest("up to 20 nodes and their client have places of their own, also on a phone", async (page) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  for (const count of [1, 2, 3, 4, 6, 9, 20]) {
    await openAtEnd(page, save("--nodes", String(count), "-c", "put apple v1"));
    for (const width of [1440, 390]) {
      await page.setViewportSize({ width, height: 900 });
      await nextFrames(page);
      const [circle] = await boxes(page, ".circle");
      const all = await boxes(page, ".circle :is(.as-card, .as-tile, .client)");
      const where = `${count} nodes at ${width}`;
      assert.equal(await page.locator(".node").count(), count, where);
      assert.equal(await page.locator(".node .chip", { hasText: "v1" }).count(), Math.min(count, 3), where);
      for (const [i, box] of all.entries()) {
        assert.ok(contains(circle, box), `${where}: box ${i} is outside`);
        assert.ok(!all.slice(i + 1).some((other) => overlap(box, other)), `${where}: box ${i} is covered`);
      }
    }
  }
});

pageTest("each kind of message travels, in a shape of its own", async (page, t) => {
  await openSandbox(page, t);
  const shapes = new Set();
  async function sees(kind) {
    await page.locator(`.particle.${kind}-glyph`).first().waitFor({ state: "attached" });
    const glyph = page.locator(`.glyphs .${kind}-glyph`);
    shapes.add(await glyph.evaluate((it) => getComputedStyle(it).clipPath + getComputedStyle(it).borderRadius));
  }
  for (const kind of ["request", "reply"]) await sees(kind);
  await type(page, "clients --rate 50 --mix 0/100 --keys 20; kill node1");
  for (const kind of ["vote", "lost"]) await sees(kind);
  await shows(page, ".node", /\d+ hints/);
  await type(page, "restart node1");
  await sees("hint");
  await type(page, "repair");
  await sees("transfer");
  assert.equal(shapes.size, 6);
});

pageTest("with reduced motion, nothing travels while time runs", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await openSandbox(page, t);
  await button(page, "Let time run").click();
  await shows(page, ".clock", /^[3-9]/);
  assert.equal(await page.locator(".particle, .glyphs li").count(), 0);
});

pageTest("a lost message ends on the cut", async (page) => {
  const commands = "partition node2,node4; put apple v1 --via node1";
  await openAtEnd(page, save("--nodes", "5", "--replicas", "5", "-c", commands));
  await nextFrames(page);
  const onCut = await page.locator(".fate.lost").evaluateAll((all) =>
    all.map((cross) => {
      const { x, y, width, height } = cross.getBoundingClientRect();
      const centre = new DOMPoint(x + width / 2, y + height / 2);
      const isUnder = (band) => band.isPointInStroke(centre.matrixTransform(band.getScreenCTM().inverse()));
      return [...document.querySelectorAll(".border .band")].some(isUnder);
    }),
  );
  assert.deepEqual(onCut, [true, true]);
});

pageTest("a node that is down is grey in the circle and on the ring", async (page) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await openAtEnd(page, save("--vnodes", "2", "-c", "fill 30; kill node2"));
  const saturation = (selector) =>
    page.locator(selector).evaluateAll((all) => {
      const channels = (it) => getComputedStyle(it).color.match(/\d+/g).slice(0, 3);
      return Math.max(...all.map((it) => Math.max(...channels(it)) - Math.min(...channels(it))));
    });
  for (const part of [".arcs", ".dots", ".circle"]) {
    assert.ok((await saturation(`${part} .h1`)) > 100, part);
    assert.ok((await saturation(`${part} .h2`)) < 20, part);
  }
});

pageTest("a node shows its load and its queue", async (page, t) => {
  await openSandbox(page, t, "--capacity", "20");
  await shows(page, ".node .queue", /^[1-9]\d*% busy$/);
  await type(page, "clients --rate 200 --mix 100/0");
  await shows(page, ".node .queued", /^\d+ queued$/);
});

pageTest("the controls in the picture type commands", async (page, t) => {
  await openUi(page, t);
  await button(page, "kill node2").click();
  await button(page, "restart node2").click();
  await button(page, "kill node2").waitFor();
  await button(page, "Cut the network").click();
  await node(page, "node1").click();
  await assertAccessible(page);
  await button(page.locator(".footer"), "partition node1 | node2,node3").click();
  await button(page.locator(".footer"), "heal").click();
  await button(page, "Add a node").dblclick();
  await shows(page, ".answer", "Node added");
  assert.deepEqual(await page.locator(".transcript .command code").allTextContents(), [
    "kill node2",
    "restart node2",
    "partition node1 | node2,node3",
    "heal",
    "addnode node4",
  ]);
  await type(page, "kill node1 node2 node3; addnode node5");
  await shows(page, ".caption", "This command has failed.");
});

pageTest("among 100 nodes, one can be killed and restarted by mouse", async (page, t) => {
  await openUi(page, t, "--nodes", "100");
  await node(page, "node57").click();
  await button(page, "kill node57").click();
  await page.keyboard.press("Escape");
  await button(page, "restart node57").click();
  await shows(page, ".command", "restart node57");
});

pageTest("a step's scene and headline hold, whatever its commands are", async (page) => {
  const steps = [
    ["cluster", "where apple"],
    ["ring", "cache node1"],
    ["inside", "put apple v1"],
    ["cluster", "addnode node4"],
    ["cluster", "clock"],
  ];
  const text = steps.map(([scene, line], i) => `# scene: ${scene}\n# headline: Picture ${i}\n#: Text.\n${line}\n`);
  await page.goto(save("lesson", write("scenes.kvsim", `# chapter: Scenes\n${text.join("\n")}`)));
  for (const [i, [scene]] of steps.slice(0, -1).entries()) {
    await goToStep(page, `Picture ${i}`);
    assert.equal(await page.getAttribute(".cluster", "data-scene"), scene);
    assert.equal(await page.locator(".dial").count(), Number(scene === "ring"));
  }
});

pageTest("the quorums of a write and a read overlap in one node", async (page) => {
  await openStep(page, "7", "The write and the read overlap");
  const tags = (name) => node(page, name).locator(".tags.below .chip").allTextContents();
  assert.deepEqual(await Promise.all(["node1", "node2", "node3"].map(tags)), [["write"], ["write", "read"], ["read"]]);
  assert.match(await page.getAttribute(".node.both", "title"), /^node2,/);
  await assertAccessible(page);
});

pageTest("each node that hears of a suspicion has the arrow of its gossip", async (page) => {
  await openStep(page, "11", "Six nodes gossip");
  assert.equal(await page.locator('.fate[title="gossip"]').count(), 6);
  for (const [headline, arrows, suspecting] of [
    ["node6 and node1 suspect", 1, 2],
    ["reaches node3", 1, 3],
    ["reaches node2 and node5", 2, 5],
  ]) {
    await goToStep(page, headline);
    assert.equal(await page.locator('.fate[title="gossip"]').count(), arrows, headline);
    assert.equal(await page.locator('.node[data-opinion="suspect"]').count(), suspecting, headline);
  }
  await assertAccessible(page);
});

pageTest("an election shows the votes of one side, and the requests that the cut stops", async (page) => {
  const election = "# headline: Election\n#: Text.\npartition node1,node2; advance 5s";
  const text = `# chapter: Votes\n# with: --nodes 5\n# scene: cluster\n#: Text.\nleader\n${election}\n#= The end.\n`;
  await openStep(page, write("votes.kvsim", text), "Election");
  assert.equal(await page.locator('.fate[title="vote"]').count(), 2);
  assert.equal(await page.locator('.fate[title="ask for vote: lost"]').count(), 2);
  await shows(page, ".node.leader", "term 2");
});

pageTest("two clients race, each in its own column", async (page) => {
  await openStep(page, "16", "Both clients write 6");
  assert.deepEqual(await page.locator(".client b").allTextContents(), ["client 1", "client 2"]);
  const rows = await page.locator(".race li").evaluateAll((all) => all.map((it) => `${it.className}: ${it.innerText}`));
  assert.deepEqual(rows, [
    "first: get visits\nreturns 5",
    "second: get visits\nreturns 5",
    "first: put visits 6\nacknowledged",
    "second: put visits 6\nacknowledged",
  ]);
  await assertAccessible(page);
});
