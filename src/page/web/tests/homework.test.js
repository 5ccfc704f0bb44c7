// A handout on the page: nothing that a student clicks, and no end of kvsim, loses an answer.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { assertAccessible, button, json, pageTest, read, serve, shows, write } from "./browser.js";

const HANDOUT = `# handout
# chapter: Week one
# question: Which?
# choice: This
# choice: That
# exercise: Stop a node.
# allowed: \`kill node1\` \`kill node2\`
# goal: nodes_down = 1
# chapter: Week two
# exercise: Write.
# allowed: \`put apple v1\`
# goal: writes = 1
`;

async function open(page, t, ...args) {
  await page.emulateMedia({ reducedMotion: "reduce" });
  const { server, url } = await serve(t, "ui", "--no-open", ...args);
  await page.goto(url);
  return server;
}

async function kill(server) {
  server.kill("SIGKILL");
  await once(server, "exit");
}

const choice = (page, text) => page.locator(".step-text .choice", { hasText: text });
const task = (page, text) => page.locator(".tasks .choice", { hasText: text });

async function choose(page, text) {
  await choice(page, text).click();
  await shows(page, ".chosen", text);
}

async function solve(page, line) {
  await button(page.locator(".step-text"), line).click();
  await shows(page, ".verdict", "Solved");
}

async function solveAll(page) {
  await choose(page, "That");
  await button(page, "Continue").click();
  await solve(page, "kill node1");
  await button(page, "Next chapter").click();
  await solve(page, "put apple v1");
}

async function download(page) {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Save").click()]);
  return [file.suggestedFilename(), readFileSync(await file.path(), "utf8")];
}

pageTest("nothing that follows Finish changes the answers", async (page, t) => {
  const handout = write("finish.kvsim", HANDOUT);
  const server = await open(page, t, handout);
  await shows(page, "header", "Answers in finish.answers.kvsim");
  await solveAll(page);
  await shows(page, ".lesson .hand-in", "You have done 3 of 3 tasks. Hand in finish.answers.kvsim");
  const answers = read("finish.answers.kvsim");

  await button(page, "Finish").click();
  await shows(page, "dialog[open] .hand-in", "Hand in finish.answers.kvsim");
  await assertAccessible(page);
  await button(page.locator("dialog[open]"), "Close").click();

  // A click may add or remove buttons, so each round looks for one that has not had its turn.
  const clicked = new Set(["Save", "Lessons"]);
  for (let isDone = false; !isDone;) {
    isDone = true;
    for (const control of await page.locator("button:enabled:visible").elementHandles()) {
      const name = (await control.getAttribute("aria-label")) ?? (await control.textContent());
      if (clicked.has(name)) continue;
      clicked.add(name);
      await control.dispatchEvent("click");
      await page.keyboard.press("Escape");
      isDone = false;
      if (clicked.size < 60) break;
    }
  }
  assert.ok(clicked.size > 12, [...clicked].join());

  await button(page, "Lessons").click();
  await page.locator(".lessons .choice").getByText("Replicas", { exact: true }).click();
  await shows(page, "h1", "Replicas");
  await button(page, "Lessons").click();
  await button(page, "Go to the handout").click();
  await shows(page, "h1", "Week two");

  await kill(server);
  await shows(page, "[role=alert]", "kvsim does not answer");
  assert.equal(read("finish.answers.kvsim"), answers);
  assert.deepEqual(await download(page), ["finish.answers.kvsim", answers]);
  const [grade] = json("lesson", handout, "--answer", "finish.answers.kvsim");
  assert.deepEqual([grade.solved, grade.questions[0].choice], [2, "b"]);
});

pageTest("a handout goes on after its server was killed", async (page, t) => {
  const args = [write("killed.kvsim", HANDOUT), "--save", "ann.kvsim"];
  const server = await open(page, t, ...args);
  await choose(page, "That");
  await button(page, "Continue").click();
  await shows(page, ".remaining", "Task 2 of 3");
  await page.locator("#prompt").waitFor();
  await solve(page, "kill node2");
  await kill(server);

  await open(page, t, ...args);
  await shows(page, ".verdict", "Solved");
  await page.locator('.node.down[title^="node2,"]').waitFor();
  await button(page, "Back").click();
  await shows(page, ".chosen", "That");
  assert.match(read("ann.kvsim"), /kill node2\n# solved/);
});

pageTest("a student changes a choice, and retakes an exercise", async (page, t) => {
  await open(page, t, write("again.kvsim", HANDOUT));
  await choose(page, "That");
  await choose(page, "This");
  assert.match(read("again.answers.kvsim"), /a {2}# This/);
  await button(page, "Continue").click();
  await button(page, "Skip").click();
  await button(page, "Next chapter").click();
  await solve(page, "put apple v1");
  await button(page, "Finish").click();

  await shows(page, ".hand-in", "2 of 3 tasks");
  await task(page, "not solved").click();
  await solve(page, "kill node2");
  await button(page, "Lessons").click();
  await task(page, "answered a").click();
  await choose(page, "That");
  await button(page, "Continue").click();
  await button(page, "Retake").click();
  await shows(page, ".note", "a solution of an earlier try");
  assert.match(read("again.answers.kvsim"), /# That[^]*kill node2\n# solved[^]*v1\n# solved/);
});

pageTest("a file that cannot be written is not the one to hand in", async (page, t) => {
  await open(page, t, write("lost.kvsim", HANDOUT), "--save", "missing/ann.kvsim");
  await shows(page, "[role=alert]", "not being saved in missing/ann.kvsim");
  await solveAll(page);
  await shows(page, ".lesson .hand-in", "Press Save, and hand in the file that it downloads.");
  const [name, text] = await download(page);
  assert.deepEqual([name, text.match(/# solved/g).length], ["ann.kvsim", 2]);
});
