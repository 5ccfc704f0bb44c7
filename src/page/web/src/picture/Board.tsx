// The nodes beside the ring: their cards, the lines of partitions, and the wires.
import { computed, useComputed } from "@preact/signals";
import { useRef } from "preact/hooks";
import type { Load } from "../model/load";
import { useSize } from "../panels/parts";
import { cluster, currentStep } from "../player";
import { commit, focus, hidesRing, inside, load, operation } from "../scene";
import { openNode, stable } from "../view";
import { Cards } from "./Cards";
import { BAR_PITCH, Layout, MAX_CARDS, rem } from "./layout";
import { Wires } from "./Wires";

const names = stable(() => cluster.value.nodes.map((node) => node.name));
const partitions = stable(() => cluster.value.network?.partitions ?? []);
/** A step that is only about the ring gives the room of the wires to the cards. */
const hasWires = computed(() => {
  const isAboutRing = currentStep.value && !hidesRing.value && !inside.value && !commit.value && !operation.value;
  return !load.value && !isAboutRing;
});
/** The height of the line below the wires that explains their dots. */
const legend = () => (hasWires.value ? 16 : 0);
const MAX_BUSIEST = 5;
const busiest = (load: Load) =>
  [...load.peaks()]
    .sort(([, a], [, b]) => b - a)
    .slice(0, MAX_BUSIEST)
    .map(([name]) => name);
const inFocus = stable(() => [
  ...(load.value ? busiest(load.value) : (focus.value?.replicas.map(([name]) => name) ?? [])),
  ...(operation.value ? [operation.value.start.node, ...operation.value.messages.map(({ send }) => send.to)] : []),
  ...cluster.value.nodes
    .filter(({ state }) => ["joining", "leaving"].includes(state))
    .slice(0, 2)
    .map(({ name }) => name),
  ...(openNode.value ? [openNode.value] : []),
]);

export function Board() {
  const box = useRef<HTMLDivElement>(null);
  const size = useSize(box);
  const layout = useComputed(() => {
    const unit = parseFloat(getComputedStyle(document.documentElement).fontSize) / 16;
    const { width, height } = size.value;
    return new Layout(
      names.value,
      inFocus.value,
      partitions.value,
      width / unit,
      Math.floor(height / unit) - legend(),
      hasWires.value,
    );
  });
  const { height, borders, cardWidth } = layout.value;
  const count = names.value.length;
  // Below the ring the board has no given height, so it asks for one.
  const pitch = load.value ? (count > MAX_CARDS ? 42 : 34) : count <= 3 ? 66 : 54;
  const wanted =
    pitch * Math.min(count, count > MAX_CARDS ? 9 : load.value ? 7 : MAX_CARDS) + 28 * borders.length + legend();
  return (
    <div
      class="board"
      ref={box}
      style={{ "--wanted": rem(wanted), "--card-width": rem(cardWidth), "--bar": rem(BAR_PITCH) }}
    >
      <div style={{ height: rem(height) }}>
        {borders.map(({ y, label, isCut }) => (
          <p class={isCut ? "border" : "border open"} style={{ top: rem(y) }}>
            <span>{label}</span>
          </p>
        ))}
        <Cards layout={layout} />
        {hasWires.value && <Wires layout={layout} />}
      </div>
    </div>
  );
}
