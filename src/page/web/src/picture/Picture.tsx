// The picture of the scene: the circle of nodes with a figure beside it, or else a join or a removal.
import { computed } from "@preact/signals";
import type { FunctionComponent } from "preact";
import { isDown } from "../model/cluster";
import { clamp } from "../model/numbers";
import { MOVE } from "../model/pace";
import { classes } from "../panels/parts";
import { cluster, pace, position } from "../player";
import { arcs, dots, focus, hueOf, movement, operation, type Scene, scene } from "../scene";
import { openNode, pointed, reducedMotion } from "../view";
import { Circle } from "./Circle";
import { Commit } from "./Commit";
import { Controls } from "./Controls";
import { Curve } from "./Curve";
import { Gossip } from "./Gossip";
import { Inside } from "./Inside";
import { select } from "./Nodes";
import { Legend } from "./Particles";
import { Race } from "./Race";

const RING_BOX = "-205 -205 410 410";
const box = (size: [number, number]) => `0 0 ${size.join(" ")}`;

const RingFigure = () => (
  <figure>
    <Ring />
    <Rule />
  </figure>
);

/** The figure beside the circle. In the other scenes the circle has the whole stage. */
const FIGURES: Partial<Record<Scene, FunctionComponent>> = {
  ring: RingFigure,
  preview: RingFigure,
  race: Race,
  gossip: Gossip,
  inside: Inside,
  commit: Commit,
  load: Curve,
};

export function Picture() {
  const Figure = FIGURES[scene.value];
  return (
    <>
      <div class="scene">
        {scene.value === "movement" ? (
          <Movement />
        ) : (
          <div class={classes({ cluster: true, single: cluster.value.nodes.length === 1 })} data-scene={scene.value}>
            {Figure && <Figure />}
            <Circle key="circle" />
          </div>
        )}
        <style>{greyStyle.value}</style>
      </div>
      <div class="footer">
        <Controls />
        <Faults />
        <Legend />
      </div>
    </>
  );
}

/** Takes the colour from the nodes that are down, wherever the page shows them. A hue belongs to one node. */
const greyStyle = computed(() => {
  const rules = cluster.value.nodes.filter(isDown).map(({ name }) => {
    const [arcs, hue] = [`.range[data-node="${CSS.escape(name)}"]`, hueOf(name)];
    if (!hue) return `#page ${arcs} { opacity: 0.12 }`;
    return `#page .h${hue} { color: var(--grey) } #page .on-h${hue} { color: var(--ink) }`;
  });
  return rules.join("\n");
});

/** Shows elements of SVG. kvsim has escaped the keys in them, and the page's security policy lets no script run. */
const Drawn = ({ svg = "", name }: { svg?: string; name?: string }) => (
  <g class={name} dangerouslySetInnerHTML={{ __html: svg }} />
);

function Ring() {
  // The walk names its key, and would cover the name at its dot.
  const named = focus.value?.svg ? `>${focus.value.key}</text>` : "></text>";
  const raised = pointed.value ?? openNode.value;
  return (
    <svg
      class={classes({ figure: true, dial: true, faded: operation.value })}
      viewBox={RING_BOX}
      role="img"
      aria-label="The ring"
    >
      {raised && <style>{`.range[data-node="${CSS.escape(raised)}"] { stroke-width: 28px }`}</style>}
      <Drawn name="arcs" svg={arcs.value?.svg} />
      <Drawn name="dots" svg={dots.value?.svg.replace(named, "></text>")} />
      <Drawn name="walk" svg={focus.value?.svg} />
    </svg>
  );
}

/** Says how to read the ring. */
function Rule() {
  const replicas = focus.value?.replicas.length;
  const nodes = replicas === 1 ? "node clockwise holds" : `${replicas} different nodes clockwise hold`;
  const hasHues = !cluster.value.nodes.length || cluster.value.nodes.some(({ hue }) => hue);
  const arc = hasHues ? "Each arc has its owner's colour." : "With so many nodes, the ring is grey.";
  const zones = new Set(cluster.value.nodes.map(({ zone }) => zone));
  const rule =
    zones.size > 1 && replicas !== 1
      ? "Going clockwise, it skips a node whose zone has enough replicas."
      : `The next ${nodes} it.`;
  return (
    <figcaption>
      {replicas
        ? `◆ A key's hash is its position on the ring. ${rule}`
        : `A key's hash is its position on the ring. ${arc}`}
    </figcaption>
  );
}

/** The part of the way that the keys have travelled. */
const progress = computed(() =>
  reducedMotion.value || !movement.value
    ? 1
    : clamp((position.value - pace.value.at[movement.value.event.index]) / MOVE + 1e-6),
);

/** picture.css makes the motion from `--progress`, so it follows the time line. */
function Movement() {
  const { panels } = movement.value!;
  const onClick = (event: Event) => {
    const name = (event.target as Element).closest<SVGElement>("[data-node]")?.dataset.node;
    if (name) select(name);
  };
  return (
    <div
      class={classes({ movement: true, single: panels.length === 1, arrived: progress.value > 0.6 })}
      style={{ "--progress": progress.value }}
    >
      {panels.map(({ title, subtitle, reason, strip, strip_size, dial, flow, flow_size }, i) => (
        <section aria-label={title}>
          <div class="cause">
            <h3 title={subtitle}>{i ? title : "On the ring"}</h3>
            <p>{reason}</p>
            {strip && (
              <svg class="figure strip" viewBox={box(strip_size)} role="img" aria-label={reason}>
                <Drawn svg={strip} />
              </svg>
            )}
          </div>
          <svg class="figure dial" viewBox={RING_BOX} role="img" aria-label={title}>
            <Drawn svg={dial} />
          </svg>
          {panels.length > 1 && <h4>{i ? title : "On the ring"}</h4>}
          <svg class="figure flow" viewBox={box(flow_size)} role="img" aria-label={subtitle} onClick={onClick}>
            <Drawn svg={flow} />
          </svg>
        </section>
      ))}
    </div>
  );
}

/** The faults of the network, as commands. */
function Faults() {
  const faults = cluster.value.network?.faults ?? [];
  return faults.length ? (
    <ul class="faults">
      {faults.map((fault) => (
        <li>{fault.replace(/(,[^,\s]+){4,}/g, (names) => ` and ${names.split(",").length - 1} more`)}</li>
      ))}
    </ul>
  ) : null;
}
