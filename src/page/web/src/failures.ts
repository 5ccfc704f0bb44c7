// What goes wrong in the sandbox: the clients' failures, and the keys without a quorum.
import { computed, effect } from "@preact/signals";
import { layer } from "./layers";
import { type Cluster, isDown } from "./model/cluster";
import type { Entry } from "./model/run";
import { atEnd, cluster, currentStep, data, isRewound, marks, run } from "./player";
import { givenScene, loaded } from "./scene";
import { controls } from "./server";
import { preview, replacedScene } from "./view";

/** At two requests a second, a shorter span would often have no failure by chance. */
export const RECENT_SECONDS = 5;

/** The requests of the last seconds, if any has failed. kvsim has these numbers only for the present. */
export const failures = computed(() => {
  const { traffic = [], client_error } = controls.value;
  if (isRewound.value || currentStep.value || !cluster.value.areClientsRunning) return undefined;
  const recent = traffic.slice(-RECENT_SECONDS);
  const sum = (field: "ok" | "errors") => recent.reduce((sum, second) => sum + second[field], 0);
  return sum("errors") ? { failed: sum("errors"), all: sum("errors") + sum("ok"), error: client_error } : undefined;
});

/** The failure of the last command's own request, for as long as it is news. */
export const ownFailure = computed(() => {
  const { problem } = cluster.value;
  const isRecent = problem && run.value.recording.virtual_us - problem.virtual_us < 3 * RECENT_SECONDS * 1e6;
  return isRecent && problem.kind === "failed" && run.value.isTyped(problem) ? problem : undefined;
});

/** The last request that has failed with messages to show, or the user's own, unless a fault has ended since. */
export const lastFailure = computed(() => {
  const isExplained = (mark: Entry<"mark">) =>
    run.value.isTyped(mark) || run.value.operationsOf(mark).some(({ messages }) => messages.length);
  const last = marks.value.findLast((mark) => mark.kind === "heal" || (mark.kind === "failed" && isExplained(mark)));
  return last?.kind === "failed" ? last : undefined;
});

// A join's picture has neither dead nodes nor errors, so it gives way to them once it has played.
const hasTrouble = computed(() => atEnd.value && (!!failures.value || cluster.value.nodes.some(isDown)));
const hidesTrouble = computed(
  () => data.mode === "live" && !currentStep.value && givenScene.value === "movement" && hasTrouble.value,
);
effect(() => {
  if (hidesTrouble.value) replacedScene.value = "movement";
});

/** True if a fault has ended since the last failure, whose error may describe that fault. */
export const hasHealed = computed(
  () => marks.value.findLast(({ kind }) => kind === "heal" || kind === "failed")?.kind === "heal",
);

/** Returns, for each running node, the running nodes that it can reach. Nothing if that is all of them. */
function sidesOf({ nodes, network }: Cluster): string[] | undefined {
  const names = nodes.filter((node) => !isDown(node) && node.state !== "paused").map(({ name }) => name);
  const partitions = network?.partitions ?? [];
  if (names.length === nodes.length && !partitions.length) return undefined;
  const isCut = (a: string, b: string) =>
    partitions.some(({ sides }) => {
      const [one, other] = [a, b].map((name) => sides.findIndex((side) => side.includes(name)));
      return one >= 0 && other >= 0 && one !== other;
    });
  return [...new Set(names.map((name) => names.filter((other) => !isCut(name, other)).join()))];
}

export const noQuorum = loaded(() => {
  const { ring, samples } = cluster.value;
  if (data.mode !== "live" || currentStep.value || preview.value || !ring || !samples.length) return undefined;
  const sides = sidesOf(cluster.value);
  return sides && layer("noquorum", ring.id, samples.at(-1)!, sides.join(" "));
});
