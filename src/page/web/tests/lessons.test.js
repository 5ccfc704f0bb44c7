// The first five lessons, played with the mouse alone.
import assert from "node:assert/strict";
import { assertAccessible, button, node, openUi, pageTest, shows } from "./browser.js";

const CONTROLS = ":is(.actions, .panel) .send, .scenarios button, .settings input";
const controls = (page) => page.locator(CONTROLS).evaluateAll((all) => all.map((it) => it.ariaLabel ?? it.textContent));

async function says(page, hasText) {
  const { y } = await page.locator(".say", { hasText }).last().boundingBox();
  assert.ok(y > 0, `"${hasText}" is out of sight`);
}

async function answer(page, text) {
  await shows(page, ".question", text);
  assert.deepEqual(await controls(page), []);
  await page.locator(".question .choice", { hasText: text }).click();
}

/** Waits for an exercise, and checks that it has exactly these controls, all in sight. */
async function exercise(page, text, expected) {
  await shows(page, ".exercise", text);
  assert.deepEqual(await controls(page), expected);
  for (const control of await page.locator(CONTROLS).all()) {
    const { y, height } = await control.boundingBox();
    assert.ok(y > 0 && y + height < page.viewportSize().height);
  }
}

async function click(page, ...lines) {
  for (const line of lines) await button(page, line).click();
}

async function slideTo(page, share) {
  const slider = page.getByLabel("virtual nodes", { exact: true });
  const { width, height } = await slider.boundingBox();
  await slider.click({ position: { x: width * share, y: height / 2 } });
}

const LESSONS = {
  async "The ring"(page) {
    await answer(page, "Nothing");
    await exercise(page, "Make node4", ["get apple", ...[1, 2, 3, 4, 5].map((n) => `removenode node${n}`)]);
    await click(page, "removenode node1", "removenode node5");
    await says(page, "No other key moves");
  },
  async "Virtual nodes"(page) {
    await answer(page, "The positions are random");
    await exercise(page, "Make each", ["virtual nodes"]);
    await node(page, "node5").scrollIntoViewIfNeeded();
    await slideTo(page, 0.35);
    await says(page, "Not solved yet");
    await slideTo(page, 0.88);
    await says(page, "chance matters less");
  },
  async "Ring changes"(page) {
    await answer(page, "A quarter");
    const joins = [2, 1, 0.5].map((weight) => `addnode node4 --weight ${weight}`);
    await exercise(page, "Add a fourth", joins);
    await click(page, joins[1]);
    await says(page, "Not solved yet");
    assert.deepEqual(await controls(page), []);
    await click(page, "back", joins[2]);
    await says(page, "takes fewer keys");
  },
  async "The cache"(page) {
    await answer(page, "It replaces x");
    await exercise(page, "Bring d", ["get a", "get b", "get c", "get d"]);
    await click(page, "get d");
    await says(page, "a must be in the cache");
    assert.ok(await button(page, "back").isDisabled(), "back does not undo a read");
    await click(page, "again", "get a", "get d");
    await answer(page, "More than half");
    await says(page, "answers most reads");
  },
  async "The log"(page) {
    await answer(page, "A power loss");
    await exercise(page, "Lose green", ["kill node1", "kill node1 --power-loss", "get apple"]);
    await click(page, "kill node1 --power-loss");
    await says(page, "Not solved yet");
    assert.deepEqual(await controls(page), ["get apple", "restart node1"]);
    await click(page, "restart node1");
    await exercise(page, "Set up node1", ["config sync never", "config sync interval", "config sync always"]);
    await click(page, "config sync always");
    await says(page, "A write is safe");
  },
};

for (const viewport of [
  { width: 1440, height: 900 },
  { width: 390, height: 844 },
]) {
  for (const [i, [title, solve]] of Object.entries(LESSONS).entries()) {
    pageTest(`lesson ${i + 1} is solved without typing at ${viewport.width} pixels`, async (page, t) => {
      await page.setViewportSize(viewport);
      await openUi(page, t);
      await click(page, "Lessons", `lesson ${i + 1} ${title}`);
      await solve(page);
      assert.deepEqual(await page.locator(".answer.error").allTextContents(), []);
    });
  }
}

pageTest("a node's panel has only the commands of the exercise", async (page, t) => {
  await openUi(page, t);
  await click(page, "Lessons", "lesson 1 The ring");
  await answer(page, "Nothing");
  await shows(page, ".exercise", "Make node4");
  await node(page, "node2").click();
  await shows(page, ".panel", "node2");
  assert.deepEqual(await page.locator(".panel .send").allTextContents(), [
    "removenode node2",
    "get apple --via node2 --consistency one",
  ]);
  await assertAccessible(page);
});
