// The drawings of the ring. kvsim makes them, so the page needs neither the hash nor the rule of placement.
import { type Signal, signal } from "@preact/signals";
import { ask } from "./connection";
import type { Run } from "./model/run";
import { data, run } from "./player";
import type { Layers } from "./recording";

export const LOADING = Symbol();
const MAX_CACHED = 300;

/** Each layer, and the run in which it was asked for. */
const cache = new Map<string, { answer: Signal<unknown>; askedIn: Run }>();

/** Returns a layer, or nothing if there is none. A live page has to ask for it, and is told when it has come. */
export function layer<K extends keyof Layers>(kind: K, ...ids: string[]): Layers[K] | undefined | typeof LOADING {
  const name = [kind, ...ids].join("/");
  if (data.mode === "saved") return data.layers[name] as Layers[K] | undefined;

  let entry = cache.get(name);
  // kvsim may have been ahead of the page, and have dropped an event that comes back later.
  if (!entry || (!entry.answer.value && entry.askedIn !== run.value)) {
    const answer = signal<unknown>(LOADING);
    cache.set(name, (entry = { answer, askedIn: run.peek() }));
    if (cache.size > MAX_CACHED) cache.delete(cache.keys().next().value!);
    void ask("/layer", name).then((layer) => (answer.value = layer));
  }
  return entry.answer.value as Layers[K];
}
