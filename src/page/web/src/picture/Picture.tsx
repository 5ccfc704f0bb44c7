// The picture: the ring, the cards of the nodes and their wires; or else a join or a removal.
// The goodput of running clients, the keys of a commit, the inside of a node or gossip take the place of the ring.
import { computed } from "@preact/signals";
import { clamp } from "../model/numbers";
import { MOVE } from "../model/pace";
import { classes } from "../panels/parts";
import { cluster, currentStep, pace, position } from "../player";
import { arcs, commit, dots, focus, hidesRing, inside, load, movement, operation, silent } from "../scene";
import { chosenKey, draft, openNode, pointed, reducedMotion } from "../view";
import { Board } from "./Board";
import { select } from "./Cards";
import { Commit } from "./Commit";
import { Curve } from "./Curve";
import { Gossip } from "./Gossip";
import { Inside } from "./Inside";

const RING_BOX = "-205 -205 410 410";
const box = (size: [number, number]) => `0 0 ${size.join(" ")}`;

/** A phone has no room for both. The cards tell of requests and faults, and the ring only of places. */
const areCardsFirst = computed(() => {
  const { asked, nodes, network } = cluster.value;
  if (inside.value) return nodes.length === 1;
  if (silent.value) return false;
  if (asked === "leader") return true;
  // The task of a lesson may need the ring, also after a request.
  if (currentStep.value) return currentStep.value.paragraph.type === "say" && !!operation.value && !commit.value;
  if (load.value || commit.value || asked || chosenKey.value || draft.value) return false;
  return !!focus.value || !!network?.faults.length || nodes.some(({ state }) => state !== "up");
});

export const Picture = () => (
  <div class="scene">
    {movement.value ? (
      <Movement />
    ) : (
      <div
        class={classes({
          cluster: true,
          load: load.value,
          single: cluster.value.nodes.length === 1,
          "cards-first": areCardsFirst.value,
        })}
      >
        {load.value ? (
          <Curve />
        ) : commit.value ? (
          <Commit />
        ) : inside.value ? (
          <Inside />
        ) : hidesRing.value ? (
          <Gossip />
        ) : (
          <figure>
            <Ring />
            <Rule />
          </figure>
        )}
        <Board />
      </div>
    )}
    <Faults />
  </div>
);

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
  const hasHues = cluster.value.nodes.some(({ hue }) => hue);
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
