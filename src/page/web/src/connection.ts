// The connection to kvsim: its stream of updates, and requests. A saved file has none.
import { signal } from "@preact/signals";
import type { ErrorReply, PastMoment, Pulse, SeenStep, Update } from "./recording";

/** True if kvsim has ended, or is suspended. */
export const gone = signal(false);
/** True while kvsim is busy with a long command. */
export const running = signal(false);
/** The reason why the server refused the last request. */
export const refusal = signal("");

/** kvsim sends something several times a second, and a real node once a second. */
const MAX_SILENCE_MS = 5_000;

interface Listener {
  onUpdate(update: Update): void;
  onPulse(pulse: Pulse): void;
}

export function connect(listener: Listener) {
  // kvsim lets time pass only while a stream is open, so it rests when all its tabs are hidden.
  let stop: (() => void) | undefined;
  const followIfVisible = () => {
    stop?.();
    stop = document.hidden ? undefined : follow(listener);
  };
  document.addEventListener("visibilitychange", followIfVisible);
  followIfVisible();
}

/** Opens the stream, and returns the function that closes it. */
function follow({ onUpdate, onPulse }: Listener) {
  const source = new EventSource(`/updates${location.search}`);
  // A suspended process keeps its connections open, so only its silence tells.
  let silence: number | undefined;
  const awaitSign = () => {
    clearTimeout(silence);
    silence = setTimeout(() => (gone.value = true), MAX_SILENCE_MS);
  };
  let answered = false;
  const on = (type: string, handle: (data: string) => void) =>
    source.addEventListener(type, (event) => {
      answered = true;
      gone.value = false;
      awaitSign();
      handle(event.data);
    });
  awaitSign();
  on("open", () => undefined);
  on("idle", () => (running.value = false));
  on("running", () => (running.value = true));
  on("pulse", (data) => onPulse(JSON.parse(data)));
  on("message", (data) => {
    running.value = false;
    onUpdate(JSON.parse(data));
  });
  source.onerror = () => {
    // Real nodes end the connection after each update, and so does kvsim ui if many tabs are open.
    gone.value = !answered;
    answered = false;
  };
  return () => {
    clearTimeout(silence);
    source.close();
  };
}

/** Turns the JSON of an error into words. */
function reasonOf(response: Response, text: string): string {
  if (!response.headers.get("content-type")?.includes("json")) return `status ${response.status}`;
  const { problem, hint }: ErrorReply = JSON.parse(text);
  return hint ? `${problem}; ${hint}` : problem;
}

export async function post(path: string, body?: string): Promise<string | undefined> {
  try {
    const request = () => fetch(path + location.search, { method: "POST", body });
    let response = await request();
    // A long paste fills kvsim's queue. A refused line was not run, and the later ones must not overtake it.
    while (path === "/command" && response.status === 503) {
      await new Promise((resolve) => setTimeout(resolve, 100));
      response = await request();
    }
    const text = await response.text();
    refusal.value = response.ok ? "" : `kvsim refused the request: ${reasonOf(response, text)}.`;
    return response.ok ? text : undefined;
  } catch {
    gone.value = true;
  }
}

/** Sends a question, and returns the answer. */
export async function ask<T>(path: string, body: string): Promise<T | undefined> {
  return JSON.parse((await post(path, body)) || "null") ?? undefined;
}

/** Keeps inputs in order: a browser may reorder requests that it sends at the same time. */
let queue: Promise<unknown> = Promise.resolve();

export function enqueue(path: string, body?: string | number | boolean | PastMoment | SeenStep | null) {
  queue = queue.then(() => post(path, typeof body === "string" ? body : JSON.stringify(body)));
}
