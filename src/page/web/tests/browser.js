// Runs the real program, and opens its pages in Chromium. KVSIM and CHROMIUM name the two programs.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, beforeEach, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import axe from "axe-core";
import { chromium } from "playwright-core";

const KVSIM = process.env.KVSIM ?? fileURLToPath(new URL("../../../../target/debug/kvsim", import.meta.url));
const cwd = mkdtempSync(join(tmpdir(), "kvsim-page-"));
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
  args: ["--disable-gpu", "--disable-quic"],
});
after(async () => {
  await browser.close();
  rmSync(cwd, { recursive: true });
});

/** Each test gets an environment without solved lessons, and leaves those of the user alone. */
let env = { ...process.env, XDG_STATE_HOME: cwd };
beforeEach(() => (env = { ...env, XDG_STATE_HOME: mkdtempSync(join(cwd, "state-")) }));

const kvsim = (...args) => execFileSync(KVSIM, args, { cwd, env, encoding: "utf8", stdio: "pipe" });

/** Returns the answers to some commands, as `--format json` prints them. */
export const json = (...args) =>
  kvsim("--format", "json", ...args)
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));

let files = 0;

/** Returns the address of a saved page. */
export function save(...args) {
  const file = join(cwd, `${files++}.html`);
  kvsim(...args, "--save", file);
  return pathToFileURL(file).href;
}

/** Returns the text of a saved picture. */
export function saveSvg(...args) {
  const file = join(cwd, `${files++}.svg`);
  kvsim(...args, "--save", file);
  return readFileSync(file, "utf8");
}

/** Returns the path of a new file. */
export function write(name, text) {
  writeFileSync(join(cwd, name), text);
  return join(cwd, name);
}

/** Returns the text of a file that kvsim has written in its working directory. */
export const read = (name) => readFileSync(join(cwd, name), "utf8");

export async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

/** Starts a server that ends with the test. Returns it and the first address that it prints. */
export async function serve(t, ...args) {
  const server = spawn(KVSIM, args, { cwd, env, stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => server.kill());
  for await (const line of createInterface(server.stdout)) {
    const [url] = line.match(/http:\/\/[\d.:]+(\/\?token=\w+)?/) ?? [];
    if (url) return { server, url };
  }
  assert.fail("kvsim printed no address");
}

/** Defines a test with a page. An error on the console, a dialog or a request to elsewhere makes it fail. */
export function pageTest(name, body) {
  test(name, { timeout: 180_000 }, async (t) => {
    const context = await browser.newContext({ viewport: { width: 1440, height: 900 } });
    const page = await context.newPage();
    t.after(() => context.close());
    const problems = [];
    // Chromium itself logs an error when a test stops its server.
    page.on(
      "console",
      (line) =>
        line.type() === "error" &&
        !/net::ERR_(CONNECTION|INCOMPLETE|EMPTY)/.test(line.text()) &&
        problems.push(line.text()),
    );
    page.on("pageerror", (error) => problems.push(error.stack));
    page.on("dialog", (dialog) => {
      problems.push(`dialog: ${dialog.message()}`);
      return dialog.dismiss();
    });
    page.on("request", (request) => {
      if (!request.isNavigationRequest() && !request.url().startsWith(`${new URL(page.url()).origin}/`))
        problems.push(`request: ${request.url()}`);
    });
    await body(page, t);
    assert.deepEqual(problems, []);
  });
}

export const button = (page, name) => page.getByRole("button", { name, exact: true }).first();
export const node = (page, name) => page.locator(`.node[title^="${name},"]`);

/** Returns the contents of a layer in the picture of a node's inside. */
export const layer = (page, name) =>
  page.getByRole("group", { name, exact: true }).getByRole("img").getAttribute("aria-label");

export const commands = (page) => page.locator(".command code").allTextContents();
export const timeLine = (page) => page.getByLabel("Position");

export async function openAtEnd(page, url) {
  await page.goto(url);
  await page.keyboard.press("End");
}

/** Starts `kvsim ui` on an empty cluster, unless `args` has a script, with all controls. Returns its process. */
export async function openUi(page, t, ...args) {
  const script = args.some((arg) => arg.endsWith(".kvsim")) ? [] : [write("empty.kvsim", "")];
  const { server, url } = await serve(t, "ui", "--no-open", ...script, ...args);
  await page.goto(url);
  await node(page, "node1").waitFor();
  await button(page, "More").click();
  await page.getByLabel("Speed").selectOption("4");
  return server;
}

export async function type(page, line) {
  await page.fill("#prompt", line);
  await page.keyboard.press("Enter");
}

/** Waits until an element shows a text, and skips the playback up to there. */
export async function skipTo(page, selector, hasText) {
  while (!(await page.locator(selector, { hasText }).count())) await timeLine(page).press("End");
}

/** Waits until an element shows a text. */
export const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();

/** Checks accessibility in light and dark colours, and that the page fits a phone. */
export async function assertAccessible(page) {
  await page.evaluate(axe.source);
  for (const [colorScheme, width] of [
    ["dark", 390],
    ["light", 1440],
  ]) {
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await page.setViewportSize({ width, height: 900 });
    await page.locator(colorScheme === "dark" ? "html.dark" : "html:not(.dark)").waitFor();
    const { violations } = await page.evaluate(() => axe.run({ resultTypes: ["violations"] }));
    assert.deepEqual(
      violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${colorScheme} ${id}: ${html}`)),
      [],
    );
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
  }
}

/** Returns the events inside a saved page. */
export function eventsOf(url) {
  const [, data] = readFileSync(new URL(url), "utf8").match(/<script id="data"[^>]*>(.*?)<\/script>/s);
  return JSON.parse(data).recordings[0].events;
}
