// The messages that nobody has asked to see in slow motion: the clients' traffic, gossip, votes and the like.
// Each would be over within a frame, so it is shown as a small shape that takes longer. The browser animates them.
import { effect, signal, untracked } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { isDown } from "../model/cluster";
import { kindOf, type MessageKind, MESSAGE_KINDS } from "../model/describe";
import type { Entry } from "../model/run";
import { cluster, heading as title, index, mayShow, pace, playing, pulse, run } from "../player";
import type { Pulse } from "../recording";
import { hueOf } from "../scene";
import { reducedMotion, stable } from "../view";
import { along, heading, keepRight, type Layout, rem, type Wire } from "./layout";
import { isLost, isRoutine, messages, reachOf } from "./Wires";

type Particle = Pulse["messages"][number];

const TRAVEL_MS = 600;
const FADE_MS = 450;
const MAX_PARTICLES = 300;
/** The least time between two shapes of a kind on one wire. Closer ones would merge, and gossip would hide the rest. */
const spacingMs = (kind: MessageKind) => (kind === "gossip" ? 1.5 * TRAVEL_MS : TRAVEL_MS / 4);
const KEYFRAMES = [0, 0.25, 0.5, 0.75, 1];

/** A lesson leaves a kind out until it has used this term. */
const TERMS: Partial<Record<MessageKind, string>> = { vote: "elect", hint: "hint" };
/** The leader's heartbeats and their answers would look like gossip, and outnumber it. */
const isShown = ({ what, from }: Particle) =>
  !["heartbeat", "progress"].includes(what) &&
  !isRoutine(what) &&
  mayShow(TERMS[kindOf(what)] ?? "") &&
  !downNodes.value.includes(from!);

const downNodes = stable(() => cluster.value.nodes.filter(isDown).map(({ name }) => name));

/** The kinds that have been seen in this recording, for the legend. */
const seen = signal<(MessageKind | "lost")[]>([]);
effect(() => {
  void title.value;
  seen.value = [];
});

export function Particles({ layout }: { layout: Layout }) {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const floor = box.current!;
    const launched = new Map<string, number>();
    const hasRoom = ({ from, to, what }: Particle) => {
      const [lane, now] = [`${from} ${to} ${kindOf(what)}`, performance.now()];
      if (now - (launched.get(lane) ?? -Infinity) < spacingMs(kindOf(what))) return false;
      launched.set(lane, now);
      return floor.childElementCount < MAX_PARTICLES;
    };
    const show = (particles: Particle[]) => {
      if (reducedMotion.peek() || document.hidden) return;
      for (const particle of particles)
        if (untracked(() => isShown(particle)) && hasRoom(particle)) launch(floor, layout, particle);
    };
    let shown = index.peek();
    const stops = [
      // A shape sets out later than its message did, and its node may be down by then.
      effect(() => {
        const down = downNodes.value;
        for (const shape of [...floor.children] as HTMLElement[])
          if (down.includes(shape.dataset.from!)) shape.remove();
      }),
      effect(() => show(pulse.value?.messages ?? [])),
      effect(() => {
        const [from, to] = [shown + 1, (shown = index.value) + 1];
        // The pulse has the messages of the present.
        if (playing.peek() && !pulse.peek()) show(run.peek().events.slice(from, to).flatMap(recorded));
      }),
    ];
    return () => {
      for (const stop of stops) stop();
      // They would go on to where their nodes were.
      floor.replaceChildren();
    };
  }, [layout]);
  return <div class="particles" ref={box} />;
}

/** Returns the particle for an event, unless it is no message or the wires show it. */
function recorded(event: Entry): Particle[] {
  if (pace.peek().featured.has(event)) return [];
  if (event.type === "start") return [{ to: event.node, what: "request", fate: "delivered" }];
  if (event.type === "end") {
    const from = run.peek().operations.get(event.op)?.start.node;
    return from && event.outcome === "ok" ? [{ from, what: "response", fate: "delivered" }] : [];
  }
  if (event.type !== "send") return [];
  return [{ ...event, fate: run.peek().messages.get(event.id)!.arrivals[0]?.fate ?? "delivered" }];
}

function wireOf({ from, to }: Particle, layout: Layout): Wire | undefined {
  if (from === to || [from, to].some((name) => name !== undefined && !layout.nodes.has(name))) return undefined;
  if (from !== undefined && to !== undefined) return layout.wire(from, to);
  const node = (from ?? to)!;
  const wire = layout.clientWire(layout.cornerOf(node), node);
  return from === undefined ? wire : wire.toReversed();
}

/** A request's messages all come at once. Each leg of its way starts when the one before has arrived. */
function legOf({ from, to }: Particle, kind: MessageKind): number {
  if (from === undefined) return 0;
  if (to === undefined) return 3;
  return kind === "request" ? 1 : kind === "reply" ? 2 : 0;
}

function launch(floor: HTMLElement, layout: Layout, particle: Particle) {
  const wire = wireOf(particle, layout);
  if (!wire) return;
  const kind = kindOf(particle.what);
  const dies = particle.fate !== "delivered";
  const reach = reachOf(particle.fate, wire, layout);
  const kinds = dies ? [kind, "lost" as const] : [kind];
  if (kinds.some((it) => !seen.peek().includes(it))) seen.value = [...seen.peek(), ...kinds];

  const shape = floor.appendChild(document.createElement("i"));
  shape.className = `particle glyph ${kind}-glyph`;
  if (particle.from) shape.dataset.from = particle.from;
  const { primary } = particle;
  // A node that is down is drawn without its colour.
  const hue = primary && untracked(() => !downNodes.value.includes(primary) && hueOf(primary));
  if (hue) shape.classList.add(`h${hue}`);
  if (kind === "request") shape.style.rotate = `${heading([wire[0], wire.at(-1)!])}deg`;
  const way = KEYFRAMES.map((part) => along(keepRight(wire), part * reach));
  const keyframes = way.map(({ x, y }) => ({ translate: `${rem(x)} ${rem(y)}`, opacity: 1 }));
  // A little chance keeps the messages of one tick from flying in formation.
  const delay = (legOf(particle, kind) + Math.random() / 5) * TRAVEL_MS;
  shape.animate(keyframes, { duration: TRAVEL_MS * reach, delay }).onfinish = () => {
    if (!dies && particle.what !== "error") return shape.remove();
    shape.className = "particle glyph lost-glyph";
    shape.style.cssText = `translate: ${keyframes.at(-1)!.translate}`;
    shape.animate({ opacity: [1, 1, 0] }, FADE_MS).onfinish = () => shape.remove();
  };
}

export function Legend() {
  // The slow motion names requests and replies itself.
  const onWires = messages.value.flatMap((it) =>
    isLost(it) ? "lost" : it.send.op === undefined ? kindOf(it.send.what) : [],
  );
  const kinds = [...MESSAGE_KINDS, "lost" as const].filter(
    (kind) => seen.value.includes(kind) || onWires.includes(kind),
  );
  return (
    <ul class="glyphs" aria-label="Legend">
      {kinds.map((kind) => (
        <li key={kind}>
          <i class={`glyph ${kind}-glyph`} /> {kind === "lost" ? "lost or failed" : kind}
        </li>
      ))}
    </ul>
  );
}
