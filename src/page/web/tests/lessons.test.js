// The lessons as a course: each step, each exercise by mouse, and the first lesson by keyboard.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { assertAccessible, button, layer, node, openUi, pageTest, serve, shows, type, write } from "./browser.js";

/** The title of each lesson, with the commands that solve each of its exercises. */
const LESSONS = readFileSync(new URL("../../../repl/lessons/lessons.kvsim", import.meta.url), "utf8")
  .split(/^# chapter: /m)
  .slice(1)
  .map((text) => ({
    title: text.split("\n")[0],
    solutions: (text.match(/(^# solution: .*\n)+/gm) ?? []).map((lines) =>
      lines
        .replace(/# solution: | +# output hidden/g, "")
        .trim()
        .split(/; |\n/),
    ),
  }));

const kindOfStep = (page) => page.textContent(".step-text h2");
const goals = (page) => page.locator(".goals .box").evaluateAll((all) => all.map((it) => it.ariaLabel));
const verdict = (page) => page.locator(".verdict b").waitFor();

/** Starts `kvsim ui` with reduced motion, so that no step has to be waited for. */
async function openCourse(page, t) {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await openUi(page, t);
}

async function start(page, title) {
  await button(page, "Lessons").click();
  await page.locator(".lessons .choice").getByText(title, { exact: true }).click();
  await shows(page, "h1", title);
}

/** Continues, and waits for the next step. After an exercise, kvsim has yet to send it. */
async function next(page) {
  const before = await page.textContent(".remaining");
  await button(page, "Continue").click();
  await page.locator(".remaining").getByText(before, { exact: true }).waitFor({ state: "detached" });
}

/** Continues to the next step of a kind, and answers the questions on the way. */
async function continueTo(page, wanted) {
  for (let kind; (kind = await kindOfStep(page)) !== wanted; await button(page, "Continue").click()) {
    if (kind !== "Question") continue;
    await page.locator(".step-text .choice").first().click();
    await verdict(page);
  }
}

/** Plays the open lesson to its end with the mouse. */
async function solve(page, solutions) {
  for (const solution of solutions) {
    await continueTo(page, "Exercise");
    assert.ok((await goals(page)).includes("not met"));
    for (const line of solution) await button(page.locator(".step-text"), line).click();
    await shows(page, ".verdict", "Solved");
    assert.ok(!(await goals(page)).includes("not met"));
    await next(page);
  }
  while (await button(page, "Continue").count()) {
    if ((await kindOfStep(page)) === "Question") await page.locator(".step-text .choice").last().click();
    await button(page, "Continue").click();
  }
}

pageTest("every lesson is solved without typing, and the list shows it", async (page, t) => {
  await openCourse(page, t);
  await start(page, LESSONS[0].title);
  for (const [i, { title, solutions }] of LESSONS.entries()) {
    await shows(page, "h1", title);
    await solve(page, solutions);
    assert.equal(await page.locator(".lessons small").count(), i + 1, title);
    await button(page, i + 1 < LESSONS.length ? "Next lesson" : "Finish").click();
  }
  await shows(page, ".lessons[open]", /The end of the course.*solved 20 of 20 lessons.Next,/);
  await assertAccessible(page);
});

/** Playback is four times as fast as the real time. */
const GAPS = [0, 0.5, 1.5, 3];

for (const lessons of [LESSONS.slice(0, 7), LESSONS.slice(7, 14), LESSONS.slice(14)])
  pageTest(`from "${lessons[0].title}" on, buttons solve each lesson however fast they follow`, async (page, t) => {
    await openUi(page, t);
    for (const { title, solutions } of lessons) {
      await start(page, title);
      for (const solution of solutions) {
        await continueTo(page, "Exercise");
        for (const gap of GAPS) {
          for (const line of solution) {
            const isRun = page.waitForResponse(/\/(command|continue)/);
            await button(page.locator(".step-text"), line).click();
            await isRun;
            if (line !== solution.at(-1)) await page.waitForTimeout(gap * 250);
          }
          await shows(page, ".verdict", "Solved");
          if (gap === GAPS.at(-1)) break;
          await button(page, "Start over").click();
          await page.locator(".verdict").waitFor({ state: "detached" });
        }
        await next(page);
      }
    }
  });

pageTest("a lesson that is left before its first question keeps the step that was seen", async (page, t) => {
  await openCourse(page, t);
  await start(page, "The cache");
  await start(page, "The ring");
  await next(page);
  const isAtStep = async (title, step) => {
    await shows(page, "h1", title);
    assert.equal(await kindOfStep(page), `Step ${step}`);
  };

  await page.goBack();
  await isAtStep("The cache", 1);
  await page.goForward();
  await isAtStep("The ring", 2);
  await start(page, "The cache");
  await isAtStep("The cache", 1);
  await page.reload();
  await isAtStep("The cache", 1);
  await start(page, "The ring");
  await isAtStep("The ring", 2);
  await page.keyboard.press("/");
  await type(page, "leave");
  await page.locator("main.live").waitFor();
  await start(page, "The ring");
  await isAtStep("The ring", 2);
});

pageTest("after a restart of kvsim, a lesson opens at its chapter and step", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  const file = write("two.kvsim", `# chapter: First\n#: Zero.\n${PACED}`);
  let server;
  async function restart() {
    // kvsim has the step once it answers a later input.
    if (server) await page.evaluate(() => fetch(`/save${location.search}`, { method: "POST" }));
    if (server) await Promise.all([once(server, "exit"), server.kill()]);
    const started = await serve(t, "ui", "--no-open", file);
    server = started.server;
    await page.goto(started.url);
  }
  const isSeen = (step) => page.waitForResponse((it) => it.request().postData()?.endsWith(`"step":${step}}`));

  await restart();
  await button(page, "Next lesson").click();
  await shows(page, ".paragraph", "One.");
  await Promise.all([isSeen(1), next(page)]);
  await restart();
  await shows(page, ".paragraph", "Two.");

  await continueTo(page, "Exercise");
  await button(page, "put a 2").click();
  await page.locator(".goals .met").waitFor();
  await restart();
  await shows(page, ".paragraph", "Kill another.");
  assert.deepEqual(await goals(page), ["not met", "not met"]);
});

pageTest("the goodput beside a goal is the one that the goal measures", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Retries");
  await continueTo(page, "Exercise");
  for (const line of LESSONS.at(-1).solutions[0]) await button(page, line).click();
  await verdict(page);
  await next(page);
  await page.keyboard.press("/");
  const shown = Number(await page.textContent(".goodput b"));
  const answers = await page.locator(".transcript .answer", { hasText: "per second" }).allTextContents();
  assert.equal(shown, Number(/(\d+) (?:successes )?per second/.exec(answers.at(-1))[1]));
  assert.ok(shown >= 65);
});

pageTest("on a phone, a move plays in sight, and a finger fits each control", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Clocks");
  await page.setViewportSize({ width: 390, height: 700 });
  await continueTo(page, "Exercise");
  await button(page, "skew node3 -300ms").click();
  await shows(page, '.node[title^="node3,"]', "-300ms");
  const [card, buttons] = await Promise.all([node(page, "node3"), page.locator("nav")].map((it) => it.boundingBox()));
  assert.ok(card.y + card.height <= buttons.y);

  const sizes = (all) => all.map((it) => it.getBoundingClientRect()).map((it) => Math.min(it.width, it.height));
  assert.ok(Math.min(...(await page.locator("button:visible, input:visible").evaluateAll(sizes))) >= 23.9);
});

/** Returns the texts of the picture that are cut off, or crossed by a wire. Runs in the page. */
function unreadableTexts() {
  const leaves = [...document.querySelectorAll(".scene :not(style, .message, .message *)")].filter(
    (element) => !element.children.length && element.textContent.trim(),
  );
  const isCut = (element) =>
    getComputedStyle(element).overflowX === "hidden" && element.scrollWidth > element.clientWidth;
  const points = [...document.querySelectorAll(".wires > path:not(.tip)")].flatMap((path) =>
    Array.from({ length: path.getTotalLength() }, (_, at) =>
      path.getPointAtLength(at).matrixTransform(path.getScreenCTM()),
    ),
  );
  const isCrossed = (element) => {
    const text = document.createRange();
    text.selectNodeContents(element);
    const { left, right, top, bottom } = text.getBoundingClientRect();
    return points.some(({ x, y }) => x > left && x < right && y > top && y < bottom);
  };
  const cut = [...document.querySelectorAll(".scene *")].filter(isCut);
  return [...cut, ...leaves.filter(isCrossed)].map((element) => element.textContent);
}

for (const lesson of ["The cache", "Gossip", "Clocks", "Transactions"]) {
  pageTest(`on a phone, the pictures of "${lesson}" can be read`, async (page, t) => {
    await openCourse(page, t);
    await start(page, lesson);
    await page.setViewportSize({ width: 390, height: 844 });
    const solutions = LESSONS.find(({ title }) => title === lesson).solutions.values();
    for (;;) {
      const kind = await kindOfStep(page);
      if (kind === "Question") await page.locator(".step-text .choice").first().click();
      if (kind === "Exercise")
        for (const line of solutions.next().value) await button(page.locator(".step-text"), line).click();
      if (kind === "Question" || kind === "Exercise") await verdict(page);
      await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
      assert.deepEqual(await page.evaluate(unreadableTexts), [], kind);
      if (!(await button(page, "Continue").count())) break;
      await next(page);
    }
  });
}

pageTest("the first lesson is solved by keyboard alone", async (page, t) => {
  await openUi(page, t);
  const focused = () =>
    page.evaluate(() => document.activeElement.matches("button") && document.activeElement.innerText);
  async function press(text) {
    for (let tabs = 0; !String(await focused()).includes(text); tabs++) {
      assert.ok(tabs < 60, `Tab does not reach ${text}`);
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
  }
  await press("Lessons");
  await press(LESSONS[0].title);
  await shows(page, "h1", LESSONS[0].title);
  while ((await focused()) !== "Next lesson") {
    const kind = await kindOfStep(page);
    if (kind === "Question") await press(await page.locator(".step-text .choice span").first().innerText());
    if (kind === "Exercise") for (const line of LESSONS[0].solutions[0]) await press(line);
    if (kind === "Question" || kind === "Exercise") await verdict(page);
    assert.equal(await focused(), "Continue");
    await page.keyboard.press("Enter");
    if (kind === "Exercise") await page.locator(".verdict").waitFor({ state: "detached" });
  }
  assert.equal(await page.locator(".lessons small").count(), 1);
});

const PACED = `# chapter: Paced
# scene: cluster
#: One.
put a 1
#: Two.
# question: Which?
# wrong: This
# right: That
# why: Because.
kill node3
# exercise: Kill another.
# allowed: \`kill node1\` \`put a 2\`
# goal: nodes_down = 2
# goal: writes >= 1
# hint: Write first.
# solution: put a 2; kill node1
#= Three.
`;

pageTest("the reader sets the pace, and nothing gives a question away", async (page, t) => {
  await page.goto((await serve(t, "ui", "--no-open", write("paced.kvsim", PACED))).url);
  // The picture plays to its end, and the step stays.
  await shows(page, ".caption h2", /without waiting for node\d, but every replica has it/);
  assert.equal(await page.textContent(".paragraph"), "One.");
  assert.equal(await page.locator(".transcript, .timeline, #prompt, .dial").count(), 0);

  await button(page, "Transcript, timeline and prompt").click();
  for (const text of ["Two.", "Which?"]) {
    await type(page, "next");
    await shows(page, ".paragraph", text);
  }
  assert.ok(await button(page, "Continue").isDisabled());
  assert.doesNotMatch(await page.innerText("body"), /Because|kill/);
  await assertAccessible(page);

  await page.locator(".step-text .choice").first().click();
  await shows(page, ".chosen:not(.right)", "your answer");
  await button(page, "Back").click();
  await shows(page, ".paragraph", "Two.");
  assert.equal(await page.locator(".node.down").count(), 0);
  await page.reload();
  await shows(page, ".paragraph", "Two.");
  await button(page, "Continue").click();
  await shows(page, ".chosen", "This");
  await shows(page, ".right", "That");
});

pageTest("goals fill in, and a clicked node does not cover them", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  await page.goto((await serve(t, "ui", "--no-open", write("paced.kvsim", PACED))).url);
  await continueTo(page, "Exercise");
  await node(page, "node1").click();
  await button(page, "put a 2").click();
  await page.locator(".goals .met").waitFor();
  assert.deepEqual(await goals(page), ["not met", "met"]);
  assert.match(await layer(page, "Operating system's buffer"), /a 2$/);
  assert.equal(await page.locator(".panel").count(), 0);
  await button(page, "Hint").click();
  await shows(page, ".step-text", "Write first.");
  await assertAccessible(page);

  await button(page, "Start over").click();
  await page.locator(".goals .met").waitFor({ state: "detached" });
  await button(page, "Show the solution").click();
  await shows(page, ".verdict", "put a 2; kill node1");
});

pageTest("on a phone, the first exercise has its buttons and its whole ring in sight", async (page, t) => {
  await page.setViewportSize({ width: 390, height: 844 });
  await openCourse(page, t);
  await start(page, LESSONS[0].title);
  await continueTo(page, "Exercise");
  await page.locator(".walk text").first().waitFor();
  const [step, ring, buttons] = await Promise.all(
    [".step-text", ".dial", ".lesson nav"].map((selector) => page.locator(selector).boundingBox()),
  );
  assert.ok(step.y > 0 && step.y + step.height < ring.y && ring.y + ring.height < buttons.y);
  assert.equal(await page.locator('.walk [stroke-width="1"]:visible').count(), 0);

  await button(page, "removenode node1").click();
  await shows(page, ".caption h2", "apple belongs on node4");
  const result = await page.locator(".dial").boundingBox();
  assert.ok(result.y + result.height <= buttons.y);
});

pageTest("the news of a failure spreads from node to node", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Gossip");
  const counts = new Set();
  while ((await kindOfStep(page)) !== "Exercise") {
    counts.add(await page.locator(".gossip .suspect").count());
    if ((await kindOfStep(page)) === "Question") await page.locator(".step-text .choice").first().click();
    await button(page, "Continue").click();
  }
  assert.ok(counts.size > 2, [...counts].join());
  assert.equal(await page.locator(".gossip .dead").count(), await page.locator(".node:not(.down)").count());
  await assertAccessible(page);
});

pageTest("with reduced motion, a step shows its finished picture at once", async (page, t) => {
  await openCourse(page, t);
  await start(page, "The cache");
  assert.equal(await layer(page, "Memory"), "empty");
  await button(page, "Continue").click();
  assert.equal((await layer(page, "Memory")).split(", ").length, 3);
  assert.equal(await page.evaluate(() => document.getAnimations().length), 0);

  await page.emulateMedia({ reducedMotion: "no-preference" });
  await page.evaluate(() => new Promise(requestAnimationFrame));
  await button(page, "Replay").click();
  await page.waitForFunction(() => document.getAnimations().some(({ effect }) => effect.target.matches(".tile.row0")));
});

pageTest("Undo takes back a read, also after a reload, and keeps the focus when nothing is left", async (page, t) => {
  await openCourse(page, t);
  await start(page, "The cache");
  await continueTo(page, "Exercise");
  assert.ok(await button(page, "Undo").isDisabled());
  await button(page, "get d").click();
  await shows(page, ".goals .met", "d is in the cache");
  for (const line of ["get b", "get c"]) await button(page, line).click();
  await button(page, "Hint").click();
  await shows(page, ".verdict", "Undo takes back your last move, and Start over");

  await page.reload();
  for (let moves = 3; moves > 0; moves--) await button(page, "Undo").click();
  await shows(page, '[aria-disabled="true"]:focus', "Undo");
  await shows(page, ".goals .met", "a is in the cache");
  for (const line of ["get c", "get a", "get d"]) await button(page, line).click();
  await verdict(page);
  assert.equal(await page.textContent(".verdict"), "Solved.");
});

pageTest("Back, Forward and a click on the open lesson keep its answers and moves", async (page, t) => {
  await openCourse(page, t);
  await start(page, "The ring");
  await start(page, "Replicas");
  await continueTo(page, "Exercise");
  await button(page, "kill node2").click();
  const isInExercise = async () => {
    await shows(page, ".goals", "(now 2)");
    await page.locator('.node.down[title^="node2,"]').waitFor();
  };
  await isInExercise();

  await page.goBack();
  await shows(page, "h1", "The ring");
  await page.goBack();
  await page.locator("main.live").waitFor();
  for (const title of ["The ring", "Replicas"]) {
    await page.goForward();
    await shows(page, "h1", title);
  }
  await isInExercise();
  await start(page, "Replicas");
  await isInExercise();

  await button(page, "kill node3").click();
  await verdict(page);
  while ((await kindOfStep(page)) !== "Question") await button(page, "Back").click();
  await shows(page, ".chosen", "Yes, at once");
});

pageTest("a solution that was shown earns no tick, and the lesson can be taken again", async (page, t) => {
  await openCourse(page, t);
  await start(page, LESSONS[0].title);
  await continueTo(page, "Exercise");
  await button(page, "Show the solution").click();
  await shows(page, ".verdict", "To solve the exercise yourself, start over.");
  await next(page);
  assert.equal(await page.locator(".lessons small").count(), 0);
  await shows(page, ".unsolved", "stays unsolved");

  await button(page, "Take the lesson again").click();
  await shows(page, ".step-text h2", "Step 1");
  await solve(page, LESSONS[0].solutions);
  assert.equal(await page.locator(".lessons small").count(), 1);
});

pageTest("Space starts no clock in an exercise", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Hints and repair");
  await continueTo(page, "Exercise");
  const speeds = [];
  page.on("request", (request) => request.url().includes("/speed") && speeds.push(request.postData()));
  await page.keyboard.press("Space");
  await button(page, "repair").click();
  await verdict(page);
  assert.deepEqual(speeds, []);
});

pageTest("a handout takes a choice without judging it", async (page, t) => {
  const handout = write("handout.kvsim", "# question: Which?\n# choice: This\n# choice: That\n#: Thanks.\n");
  await page.goto((await serve(t, "ui", "--no-open", handout)).url);
  await page.locator(".step-text .choice").last().click();
  await shows(page, ".chosen", /That\s+your answer/);
  assert.equal(await page.locator(".verdict, .choice.right").count(), 0);
  await next(page);
});

pageTest("a solved exercise keeps its controls, and the lesson continues from the solution", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Replicas");
  await continueTo(page, "Exercise");
  for (const line of ["kill node2", "kill node3"]) await button(page, line).click();
  await verdict(page);
  await button(page, "Undo").click();
  await page.locator(".verdict").waitFor({ state: "detached" });
  assert.equal(await kindOfStep(page), "Exercise");

  await button(page, "kill node3").click();
  await verdict(page);
  await button(page, "kill node4").click();
  await page.locator('.node.down[title^="node4,"]').waitFor();
  await assertAccessible(page);
  await next(page);
  await shows(page, ".paragraph", "apple can still be read");
  assert.equal(await page.locator(".node.down").count(), 3);
});

pageTest("the checklist of a solved exercise follows the cluster", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Virtual nodes");
  await continueTo(page, "Exercise");
  await button(page, "config vnodes 128").click();
  await verdict(page);
  await button(page, "config vnodes 4").click();
  await page.getByRole("img", { name: "not met" }).waitFor();
});

pageTest("a step says how many remain, also beyond a question", async (page, t) => {
  await page.goto((await serve(t, "ui", "--no-open", write("paced.kvsim", PACED))).url);
  await shows(page, ".remaining", "4 more steps");
  await continueTo(page, "Exercise");
  await shows(page, ".remaining", /^1 more step$/);
  await button(page, "Show the solution").click();
  await next(page);
  await shows(page, ".remaining", "Last step");
});

pageTest("the address names the lesson, and Back and Forward follow it", async (page, t) => {
  await openCourse(page, t);
  const home = page.url();
  const isAt = async (number) => {
    await (number ? shows(page, "h1", `Lesson ${number} of`) : page.locator("main.live").waitFor());
    assert.equal(page.url(), number ? `${home}#lesson-${number}` : home);
  };
  await start(page, "Quorums");
  await isAt(7);
  await start(page, "Gossip");
  await next(page);
  await page.reload();
  await isAt(11);
  assert.equal(await kindOfStep(page), "Step 2");

  for (const [move, number] of [
    ["goBack", 7],
    ["goBack", undefined],
    ["goForward", 7],
    ["goForward", 11],
  ]) {
    await page[move]();
    await isAt(number);
  }

  // The replies come late, after the address has moved on.
  await page.evaluate(async () => {
    const send = fetch;
    window.fetch = (...args) => new Promise((resolve) => setTimeout(resolve, 200)).then(() => send(...args));
    for (const steps of [-1, -1, 1]) {
      history.go(steps);
      await new Promise((resolve) => addEventListener("popstate", resolve, { once: true }));
    }
  });
  await isAt(7);
  await page.goForward();
  await isAt(11);

  // A pasted address opens its lesson in the open page and in a new one. One without a lesson joins the open one.
  await page.goto(`${home}#lesson-2`);
  await isAt(2);
  for (const hash of ["#lesson-5", "", "#lesson-99"]) {
    await page.goto("about:blank");
    await page.goto(home + hash);
    await isAt(5);
  }

  // The address of a lesson that does not exist is corrected, also if no lesson is open.
  for (const hash of ["#lesson-98", "#lesson-99"]) {
    await page.goto(home + hash);
    await page.waitForURL(home, { timeout: 5_000 });
    await isAt(undefined);
  }
});

pageTest("progress survives a restart, and the ending says what is left", async (page, t) => {
  await page.emulateMedia({ reducedMotion: "reduce" });
  const server = await openUi(page, t);
  await start(page, LESSONS[0].title);
  await solve(page, LESSONS[0].solutions);
  server.kill();

  await openUi(page, t);
  await button(page, "Continue with lesson 2").waitFor();
  await start(page, LESSONS.at(-1).title);
  await solve(page, LESSONS.at(-1).solutions);
  await button(page, "Finish").click();
  await shows(page, ".lessons[open]", /The end of the course.*solved 2 of 20.*unsolved lessons.*Next,/);
  assert.equal(await page.locator(".lessons small").count(), 2);
});

pageTest("a hint is seen to travel, and changes its replica", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Hints and repair");
  await next(page);
  await next(page);
  await node(page, "node2").filter({ hasText: "v2" }).waitFor();
  // The arrow keys stop only at the events that are played slowly.
  const captions = [];
  for (let stop = 0; stop < 5; stop++) {
    await page.keyboard.press("ArrowLeft");
    await page.evaluate(() => new Promise(requestAnimationFrame));
    captions.push(await page.innerText(".caption"));
  }
  assert.match(captions.join(), /overwrites “v1” with “v2”.*node2 receives “hint v2” from node3/s);
});

pageTest("a picture uses no term before the lesson does", async (page, t) => {
  const stage = () => page.innerText(".stage");
  await openCourse(page, t);
  await button(page, "Start with lesson 1").click();
  await shows(page, "h1", LESSONS[0].title);
  await continueTo(page, "Exercise");
  assert.doesNotMatch(await stage(), /coordinator/);

  await start(page, "The cache");
  await continueTo(page, "Question");
  assert.doesNotMatch(await stage(), /recently|LRU|fsync/);
  await continueTo(page, "Exercise");
  assert.match(await stage(), /most recently used first/);

  await start(page, "The log");
  await continueTo(page, "Exercise");
  for (const line of ["kill node1", "restart node1"]) await button(page, line).click();
  await shows(page, ".details-line", "restart node1");
  assert.doesNotMatch(await stage(), /leader/);

  await start(page, "Quorums");
  await continueTo(page, "Question");
  assert.doesNotMatch(await stage(), /needed/);
  await continueTo(page, "Exercise");
  await button(page, "put apple v3 --consistency all").click();
  await shows(page, ".quorum", "indeterminate");
  assert.doesNotMatch(await stage(), /hint/);
});

pageTest("the cards show the subject of a lesson: zones and timestamps", async (page, t) => {
  await openCourse(page, t);
  await start(page, "Zones");
  assert.deepEqual(await page.locator(".zone.solid").allTextContents(), Array(3).fill("zone b"));

  await start(page, "Clocks");
  await continueTo(page, "Exercise");
  for (const line of ["skew node3 -300ms", "put apple v2 --via node3"]) await button(page, line).click();
  await shows(page, ".details-line", "has the timestamp 0.7");
  await shows(page, ".node .timestamp", "timestamp 1.0");

  await start(page, "Transactions");
  await continueTo(page, "Exercise");
  assert.doesNotMatch(await page.innerText(".stage"), /goto/);
});

pageTest("a lesson draws what its paragraph names", async (page, t) => {
  const continueUntil = async (text) => {
    while (!(await page.textContent(".paragraph")).includes(text)) {
      const kind = await kindOfStep(page);
      if (kind === "Question") await page.locator(".step-text .choice").first().click();
      if (kind === "Exercise") await button(page, "Show the solution").click();
      if (kind === "Question" || kind === "Exercise") await verdict(page);
      await next(page);
    }
  };
  await openCourse(page, t);
  await start(page, "The ring");
  await continueUntil("node3 leaves,");
  assert.equal(await page.locator(".node").count(), 3);

  await start(page, "Quorums");
  await continueUntil("in both quorums");
  assert.deepEqual(await node(page, "node2").locator(".quorum-of").allTextContents(), ["write", "read"]);
  assert.equal(await page.locator(".bands rect").count(), 4);
  assert.doesNotMatch(await page.innerText(".stage"), /write back/);

  await start(page, "The leader");
  await continueUntil("has elected");
  await shows(page, ".node.leader", "3 of 5 votes");

  await start(page, "A partition");
  assert.deepEqual(await page.locator(".client b").allTextContents(), ["ann", "bob"]);

  await start(page, "Transactions");
  assert.deepEqual(await page.locator(".row-of-key > b").allTextContents(), ["ann", "bob"]);
  await continueUntil("as intents");
  assert.equal(await page.locator(".commit .intent").count(), 6);
  await continueUntil("a single write");
  await shows(page, ".record", "committed");
  await continueUntil("node5 aborts");
  await shows(page, ".commit figcaption", "node5 found an intent on ann, and aborted");

  await start(page, "Retries");
  await continueUntil("retry storm");
  const [arrivals, capacity] = await Promise.all(
    ["path.arrivals", ".capacity path"].map((selector) => page.locator(selector).evaluate((it) => it.getBBox().y)),
  );
  assert.ok(arrivals < capacity);
  assert.ok((await page.locator(".long-queue i").count()) > 50);

  await page.setViewportSize({ width: 390, height: 844 });
  await start(page, "Clocks");
  await shows(page, ".node:visible", "1.0");
  await start(page, "Zones");
  await continueUntil("a copy of every key");
  await shows(page, '.node[title^="node7,"]', /zone c.*1,000 copies/);
});
