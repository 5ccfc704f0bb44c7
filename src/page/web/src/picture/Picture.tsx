// The picture of the scene: the circle of nodes with a figure beside it, or else a join or a removal.
import { computed } from "@preact/signals";
import type { FunctionComponent } from "preact";
import { isDown } from "../model/cluster";
import { classes } from "../panels/parts";
import { cluster } from "../player";
import { hueOf, type Scene, scene } from "../scene";
import { Circle } from "./Circle";
import { Commit } from "./Commit";
import { Controls } from "./Controls";
import { Curve } from "./Curve";
import { Gossip } from "./Gossip";
import { Inside } from "./Inside";
import { Movement } from "./Movement";
import { Legend } from "./Particles";
import { Race } from "./Race";
import { Ring } from "./Ring";

/** The figure beside the circle. In the other scenes the circle has the whole stage. */
const FIGURES: Partial<Record<Scene, FunctionComponent>> = {
  ring: Ring,
  preview: Ring,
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
    if (!hue) return `#page ${arcs} { color: var(--grey); opacity: 1 }`;
    return `#page .h${hue} { color: var(--grey) } #page .on-h${hue} { color: var(--ink) }`;
  });
  return rules.join("\n");
});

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
