// The address names the open lesson, as in `#lesson-7`, so that links, Back and Forward work.
import { computed, effect } from "@preact/signals";
import { controls, sendInPresent } from "./server";

/** The number for a page without a built-in lesson. */
const NONE = 0;

const isConnected = computed(() => controls.value.solved !== undefined);
const openLesson = computed(() => controls.value.lesson_number ?? NONE);

/** Keeps the address and kvsim at the same one of `count` lessons. */
export function followAddress(count: number) {
  const named = () => {
    const number = Number(/^#lesson-(\d+)$/.exec(location.hash)?.[1]);
    return number <= count ? number : NONE;
  };
  /** The lessons that the address has asked for, and that kvsim has yet to open. They need no new entry. */
  let requested: number[] = [];
  const request = () => {
    const number = named();
    if (number === (requested.at(-1) ?? openLesson.peek())) return;
    requested.push(number);
    sendInPresent(number === NONE ? "leave" : `lesson ${number}`);
  };

  let isFirst = true;
  effect(() => {
    if (!isConnected.value) return;
    const number = openLesson.value;
    const address = location.pathname + location.search + (number === NONE ? "" : `#lesson-${number}`);
    // At the start, an address without a lesson joins whatever kvsim has open.
    if (isFirst && named() === NONE) history.replaceState(history.state, "", address);
    else if (isFirst) queueMicrotask(request);
    else if (number === named()) requested = [];
    else if (!requested.includes(number)) history.pushState(history.state, "", address);
    isFirst = false;
  });
  addEventListener("popstate", request);
}
