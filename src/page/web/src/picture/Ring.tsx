// The ring, with its keys and the walk to the replicas of one.
import { effect } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { noQuorum } from "../failures";
import { keyLabel } from "../model/text";
import { classes } from "../panels/parts";
import { cluster, pulse } from "../player";
import { arcs, dots, focus, hueOf, operation } from "../scene";
import { openNode, pointed, reducedMotion } from "../view";
import { Drawing, Drawn, RING_BOX } from "./Drawing";

export const Ring = () => (
  <figure>
    <Dial />
    <Rule />
  </figure>
);

function Dial() {
  // The walk names its key, and would cover the name at its dot.
  const named = focus.value?.svg ? `>${keyLabel(focus.value.key)}</text>` : "></text>";
  const raised = pointed.value ?? openNode.value;
  return (
    <Drawing class={classes({ dial: true, faded: operation.value })} box={RING_BOX} label="The ring">
      {raised && <style>{`.range[data-node="${CSS.escape(raised)}"] { stroke-width: 28px }`}</style>}
      <Drawn name="arcs" svg={arcs.value?.svg} />
      <Flashes />
      <Drawn name="no-quorum" svg={noQuorum.value?.svg} />
      <Drawn name="dots" svg={dots.value?.svg.replace(named, "></text>")} />
      <Drawn name="walk" svg={focus.value?.svg} />
    </Drawing>
  );
}

/** The distance of a named key's dot from the centre, as in src/page/svg/ring/dial.rs. */
const DOTS = 135;
const FLASH_MS = 2_000;
const MAX_FLASHES = 20;

/** Lights up the key of each request of the clients. */
function Flashes() {
  const group = useRef<SVGGElement>(null);
  useEffect(
    () =>
      effect(() => {
        for (const { what, token, primary } of pulse.value?.messages ?? []) {
          if (what !== "request" || !token || reducedMotion.peek()) continue;
          if (group.current!.childElementCount < MAX_FLASHES) flash(group.current!, token, primary);
        }
      }),
    [],
  );
  return <g class="flashes" ref={group} />;
}

function flash(group: SVGGElement, token: string, primary = "") {
  const angle = (parseInt(token, 16) / 2 ** 64) * 2 * Math.PI;
  const disc = group.appendChild(document.createElementNS("http://www.w3.org/2000/svg", "circle"));
  const attributes = {
    class: `h${hueOf(primary) ?? 0}`,
    cx: DOTS * Math.sin(angle),
    cy: -DOTS * Math.cos(angle),
    r: 12,
  };
  for (const [name, value] of Object.entries(attributes)) disc.setAttribute(name, String(value));
  disc.animate({ opacity: [0.7, 0.5, 0] }, FLASH_MS).onfinish = () => disc.remove();
}

/** Says how to read the ring. */
function Rule() {
  const replicas = focus.value?.replicas.length;
  const nodes = replicas === 1 ? "node clockwise holds" : `${replicas} different nodes clockwise hold`;
  const hasHues = !cluster.value.nodes.length || cluster.value.nodes.some(({ hue }) => hue);
  const arc = hasHues ? "Each arc has its owner's colour." : "With so many nodes, all have one colour.";
  const zones = new Set(cluster.value.nodes.map(({ zone }) => zone));
  const rule =
    zones.size > 1 && replicas !== 1
      ? "Going clockwise, it skips a node whose zone has enough replicas."
      : `The next ${nodes} it.`;
  if (noQuorum.value?.count) return <figcaption>A key in a red circle has no quorum.</figcaption>;
  return (
    <figcaption>
      {replicas
        ? `◆ A key's hash is its position on the ring. ${rule}`
        : `A key's hash is its position on the ring. ${arc}`}
    </figcaption>
  );
}
