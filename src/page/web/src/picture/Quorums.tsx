// The replicas of a write and those of a read, each as one band behind its nodes, so that their overlap shows.
import { quorums } from "../scene";
import type { Layout, Place } from "./layout";

/** The margins around a node differ, so that both bands show on a node that is in both. */
const MARGINS = { write: 20, read: 10 };

export function Quorums({ layout }: { layout: Layout }) {
  if (!quorums.value) return null;
  const placesOf = (names: string[]) => names.flatMap((name) => layout.nodes.get(name) ?? []);
  return (
    <svg class="bands" viewBox={`0 0 ${layout.width} ${layout.height}`} aria-hidden="true">
      {(["write", "read"] as const).map((kind) => (
        <Band kind={kind} places={placesOf(quorums.value![kind])} />
      ))}
    </svg>
  );
}

function Band({ kind, places }: { kind: keyof typeof MARGINS; places: Place[] }) {
  if (!places.length) return null;
  const margin = MARGINS[kind];
  return (
    <g class={kind}>
      <polygon points={places.map(({ x, y }) => `${x},${y}`).join(" ")} stroke-width={0.7 * places[0].height} />
      {places.map(({ x, y, width, height }) => (
        <rect
          x={x - width / 2 - margin}
          y={y - height / 2 - margin}
          width={width + 2 * margin}
          height={height + 2 * margin}
          rx={16 + margin}
        />
      ))}
    </g>
  );
}
