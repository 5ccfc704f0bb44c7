// The address names the open lesson, as in `#lesson-7`, so that links, Back and Forward work.
import { computed, effect } from "@preact/signals";
import { controls, sendInPresent } from "./server";

/** The number for a page without a built-in lesson. */
const NONE = 0;

const isConnected = computed(() => controls.value.solved !== undefined);
const openLesson = computed(() => controls.value.lesson_number ?? NONE);

const addressOf = (number: number) =>
  location.pathname + location.search + (number === NONE ? "" : `#lesson-${number}`);

/** Keeps the address and kvsim at the same one of `count` lessons. */
export function followAddress(count: number) {
  const named = () => {
    const number = Number(/^#lesson-(\d+)$/.exec(location.hash)?.[1]);
    return number <= count ? number : NONE;
  };
  /** The lesson that kvsim is opening for the address. The next request waits for it. */
  let requested: number | undefined;
  const request = () => {
    if (requested !== undefined) return;
    // This removes the number of a lesson that does not exist.
    history.replaceState(null, "", addressOf(named()));
    if (named() === openLesson.peek()) return;
    requested = named();
    sendInPresent(requested === NONE ? "leave" : `lesson ${requested}`);
  };

  let isFirst = true;
  effect(() => {
    if (!isConnected.value) return;
    const number = openLesson.value;
    const address = addressOf(number);
    // At the start, an address without a lesson joins whatever kvsim has open.
    if (isFirst && named() === NONE) history.replaceState(null, "", address);
    else if (isFirst || requested !== undefined) queueMicrotask(request);
    else if (number !== named()) history.pushState(null, "", address);
    [isFirst, requested] = [false, undefined];
  });
  addEventListener("popstate", request);
}
