// The stage of every scene: the nodes in a circle, the clients outside it, and the messages between them.
import { computed, useComputed } from "@preact/signals";
import { useRef } from "preact/hooks";
import { isDown } from "../model/cluster";
import type { Load } from "../model/load";
import { byName } from "../model/text";
import { useSize } from "../panels/parts";
import { cluster, currentStep, run } from "../player";
import { focus, load, operation, scene } from "../scene";
import { openNode, stable } from "../view";
import { Clients } from "./Clients";
import { type Content, Layout } from "./layout";
import { hasTileNotes, linesOfCards, Nodes } from "./Nodes";
import { Particles } from "./Particles";
import { Quorums } from "./Quorums";
import { Wires } from "./Wires";

const MAX_BUSIEST = 5;
const busiest = (load: Load) =>
  [...load.peaks()]
    .sort(([, a], [, b]) => b - a)
    .slice(0, MAX_BUSIEST)
    .map(([name]) => name);

const inFocus = () => [
  ...(openNode.value ? [openNode.value] : []),
  ...(load.value ? busiest(load.value) : (focus.value?.replicas.map(([name]) => name) ?? [])),
  ...(operation.value ? [operation.value.start.node] : []),
  ...cluster.value.nodes.filter(({ state }) => ["joining", "leaving"].includes(state)).map(({ name }) => name),
  // A tile has the button that restarts it.
  ...cluster.value.nodes.filter(isDown).map(({ name }) => name),
];

/** A lesson that is about the nodes alone, or about the ring alone, needs no room for clients. */
const hasClients = computed(() => {
  const step = currentStep.value;
  if (!step) return true;
  const isRequest = ({ type }: { type: string }) => type === "start" || type === "clients";
  return scene.value === "ring" ? !!operation.value : run.value.events.some(isRequest);
});

const content = stable((): Content => ({
  names: cluster.value.nodes.toSorted((a, b) => byName(a.zone ?? "", b.zone ?? "")).map((node) => node.name),
  inFocus: inFocus(),
  partitions: cluster.value.network?.partitions ?? [],
  lines: linesOfCards.value,
  hasTileNotes: hasTileNotes.value,
  hasClients: hasClients.value,
}));

export function Circle() {
  const box = useRef<HTMLDivElement>(null);
  const size = useSize(box);
  const layout = useComputed(() => {
    const unit = parseFloat(getComputedStyle(document.documentElement).fontSize) / 16;
    return new Layout(content.value, size.value.width / unit, size.value.height / unit);
  });
  return (
    <div
      class="circle"
      ref={box}
      style={{ "--nodes": content.value.names.length, "--bands": Number(hasClients.value) }}
    >
      <Quorums layout={layout.value} />
      <Wires layout={layout.value} />
      <Particles layout={layout.value} />
      <Clients layout={layout.value} />
      <Nodes layout={layout.value} />
    </div>
  );
}
