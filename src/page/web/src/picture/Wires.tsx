// The parts of the picture that move: the client's request and its answer, and the messages between the nodes.
import { computed, type ReadonlySignal, useSignal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { messageName, outcome, verbOf } from "../model/describe";
import { clamp } from "../model/numbers";
import { CLIENT_ARROW, TRAVEL } from "../model/pace";
import type { Entry, Message, Operation } from "../model/run";
import { shorten } from "../model/text";
import { atEnd, cluster, commands, index, pace, playing, position, run } from "../player";
import { focus, operation } from "../scene";
import { draft, panel, reducedMotion } from "../view";
import { type Box, settle } from "./labels";
import { along, beginning, CLIENT_WIDTH, type Curve, type Layout, type Point, rem } from "./layout";

const MAX_MESSAGES = 40;
const DOT_MS = 700;

const isLost = ({ arrivals }: Message) => arrivals.length > 0 && arrivals[0].fate !== "delivered";
const hasEnded = ({ arrivals }: Message) => arrivals.length > 0 && arrivals[0].index <= index.value;
const isFeatured = ({ send }: Message) => pace.value.featured.has(send);
const isReply = ({ send }: Message) => /^(stored|value|version|refused)/.test(send.what);
const isDrawable = ({ send: { from, to } }: Message, { cards }: Layout) =>
  from !== to && cards.has(from) && cards.has(to);

/** The messages of the shown request leave a trail. So does a lost one, during its command and while it is explained. */
function lingers(message: Message): boolean {
  if (isFeatured(message) && operation.value?.messages.includes(message)) return true;
  if (!isLost(message)) return false;
  const recent = isFeatured(message) && message.arrivals[0].index > (cluster.value.command?.index ?? 0);
  const explained = panel.value && "mark" in panel.value && panel.value.mark?.ops.includes(message.send.op!);
  return recent || (!!explained && message.send.index > (cluster.value.network?.index ?? 0));
}

/** The messages to draw. During playback, those that are not featured are left to `Dots`. */
const messages = computed(() => {
  const isShown = (message: Message) => (hasEnded(message) ? lingers(message) : isFeatured(message) || !playing.value);
  const all = draft.value ? [] : [...run.value.messages.values()];
  return all.filter((message) => message.send.index <= index.value && isShown(message)).slice(-MAX_MESSAGES);
});

/** Returns the wire of a message, and the part of it that the message travels. */
function pathOf(message: Message, layout: Layout) {
  const wire = layout.wire(message.send.from, message.send.to);
  return { wire, reach: message.arrivals[0]?.fate === "cut" ? layout.crossing(wire) : isLost(message) ? 0.8 : 1 };
}

/** Returns how far a message has come. One that outlasts its command waits halfway, because time stands still. */
function progress({ send, arrivals: [arrival] }: Message): number {
  if (reducedMotion.value) return 0.5;
  const [now, sent] = [position.value, pace.value.at[send.index]];
  const arrives = arrival ? pace.value.at[arrival.index] : Infinity;
  const waits = !arrival || commands.value.some(({ index }) => index > send.index && index < arrival.index);
  if (!waits) return clamp((now - sent) / (arrives - sent));
  return clamp((now - sent) / TRAVEL, 0, 0.5) + clamp(0.5 - (arrives - now) / TRAVEL, 0, 0.5);
}

/** A message of an earlier command keeps its label only if it carries a value of the key in focus. */
const hasLabel = (message: Message) =>
  isFeatured(message) &&
  (message.send.index > (cluster.value.command?.index ?? 0) ||
    (message.key === focus.value?.key && !!run.value.payload(message)));

const pathData = (curve: Curve) =>
  curve.map(({ x, y }, i) => `${["M", "C"][i] ?? " "}${x.toFixed(1)} ${y.toFixed(1)}`).join("");

export function Wires({ layout: { value: layout } }: { layout: ReadonlySignal<Layout> }) {
  const drawn = messages.value
    .filter((message) => isDrawable(message, layout))
    .map((message) => {
      const { wire, reach } = pathOf(message, layout);
      const trail = beginning(wire, reach * (hasEnded(message) ? 1 : progress(message)));
      return { message, wire, trail, ended: hasEnded(message) };
    });
  return (
    <>
      <svg class="wires" viewBox={`0 0 ${layout.width} ${layout.height}`} aria-hidden="true">
        {drawn.map(({ message, wire, trail, ended }) => {
          if (!ended && !hasLabel(message)) return <circle class="dot" cx={trail[3].x} cy={trail[3].y} r={3} />;
          // A reply goes back along the wire of its request.
          return (
            <>
              {(!ended || isLost(message)) && <path class="ahead" d={pathData(wire)} />}
              {!isReply(message) && <path d={pathData(trail)} />}
              {ended && !isReply(message) && !isLost(message) && <Tip at={wire[3]} direction={-1} />}
            </>
          );
        })}
        {operation.value && layout.cards.has(operation.value.start.node) && (
          <Client operation={operation.value} layout={layout} />
        )}
        <Dots layout={layout} />
      </svg>
      <p class="dot-legend">another message, such as gossip</p>
      <Labels drawn={drawn} layout={layout} />
    </>
  );
}

/** A message, with its wire and the part of it that it has travelled. */
interface Drawn {
  message: Message;
  wire: Curve;
  trail: Curve;
  ended: boolean;
}

const FATE_SIZE = 20;
const CHIP_HEIGHT = 22;
/** A generous width of a letter. */
const LETTER = 8.5;
/** The height of the client's two arrows with their texts. */
const CLIENT_HEIGHT = 48;

/** Names the messages that travel, and marks the fate of the others. */
function Labels({ drawn, layout }: { drawn: Drawn[]; layout: Layout }) {
  const { width, cardWidth, cards } = layout;
  const clientAt = operation.value && cards.get(operation.value.start.node);
  const taken: Box[] = clientAt ? [{ x: width / 2, y: clientAt, width, height: CLIENT_HEIGHT }] : [];
  // A label that gave way while it travels would jump.
  const isTravelling = playing.value && !atEnd.value;
  const place = ({ x, y }: Point) => ({ left: rem(x), top: rem(y) });

  // Of the messages on one wire, the last one tells the most.
  const wireOf = ({ message: { send } }: Drawn) => `${send.from} ${send.to}`;
  const lastOnWire = (some: Drawn[]) => [...new Map(some.map((it) => [wireOf(it), it])).values()];
  const travelling = drawn.filter(({ message, ended }) => !ended && hasLabel(message));
  const busy = travelling.map(wireOf);
  const hasFate = (it: Drawn) => isLost(it.message) || (isReply(it.message) && !busy.includes(wireOf(it)));
  const fates = lastOnWire(drawn.filter((it) => it.ended && hasFate(it)));
  return (
    <>
      {fates.map(({ message, wire, trail }) => {
        const name = messageName(run.value, message);
        const at = isLost(message) ? trail[3] : along(wire, 0.5);
        const style = place(settle({ ...at, width: FATE_SIZE, height: FATE_SIZE }, taken));
        if (isLost(message)) return <span class="fate lost" style={style} title={`${name}: lost`} data-symbol="✕" />;
        return <span class="fate" style={style} title={name} data-symbol={name.startsWith("refused") ? "!" : "✓"} />;
      })}
      {lastOnWire(travelling).map(({ message, trail: [, , , head] }) => {
        const name = messageName(run.value, message);
        // Near either edge the label lies to one side, so that it covers no card.
        const part = clamp((head.x - cardWidth) / (width - cardWidth));
        const length = LETTER * (name.length + 2);
        const box = { x: head.x + (0.5 - part) * length, y: head.y, width: length, height: CHIP_HEIGHT };
        const { y } = isTravelling ? box : settle(box, taken);
        const tone = run.value.payload(message)?.tone ?? "hollow";
        return (
          <span class={`message chip ${tone}`} style={{ ...place({ ...head, y }), translate: `${-100 * part}% -50%` }}>
            {name}
          </span>
        );
      })}
    </>
  );
}

const Tip = ({ at: { x, y }, direction }: { at: Point; direction: 1 | -1 }) => (
  <path class="tip" d={`M${x} ${y}l${-9 * direction} -4.5v9z`} />
);

/** The client, with an arrow for its request and one for its answer. It is near its coordinator, whatever is cut. */
function Client({ operation, layout }: { operation: Operation; layout: Layout }) {
  const { start, end } = operation;
  const y = layout.cards.get(start.node)!;
  const [card, client] = [layout.cardWidth, layout.width - CLIENT_WIDTH - 1];
  const grown = (event: Entry) =>
    playing.value && !reducedMotion.value ? clamp((position.value - pace.value.at[event.index]) / CLIENT_ARROW) : 1;
  const arrow = (event: Entry, from: number, to: number, side: 1 | -1, text: string) => {
    const head = { x: from + (to - from) * grown(event), y: y + 4.5 * side };
    return (
      <>
        <path d={`M${from} ${head.y}H${head.x - 6 * side}`} />
        <Tip at={head} direction={side} />
        <text x={client - 6} y={y + 15 * side} dy=".35em">
          {text}
        </text>
      </>
    );
  };
  const room = Math.floor((client - card) / LETTER);
  const reply = (end: Entry<"end">) => {
    // The client's own timeout ends the request, so there is no arrow.
    if (run.value.silence(operation, end.index))
      return (
        <text x={client - 6} y={y + 15} dy=".35em">
          no answer
        </text>
      );
    const text = end.outcome === "ok" ? shorten(outcome(run.value, operation), Math.max(room, 13)) : "error";
    return arrow(end, card, client, 1, text);
  };
  const request = start.what === "commit" ? start.what : `${verbOf(start)} ${start.value ?? start.key}`;
  return (
    <g class="client">
      <g class="request">{arrow(start, client, card, -1, shorten(request, room))}</g>
      {end && end.index <= index.value && <g class={`reply ${end.outcome}`}>{reply(end)}</g>}
      <rect x={client} y={y - 17} width={CLIENT_WIDTH} height={34} rx={7} />
      <text class="who" x={client + CLIENT_WIDTH / 2} y={y} dy=".35em">
        client
      </text>
    </g>
  );
}

/** Gossip and the clients' messages take less than a frame of playback. They are shown as dots that take longer. */
function Dots({ layout }: { layout: Layout }) {
  const state = useMemo(() => ({ seen: Infinity, dots: [] as { message: Message; born: number }[] }), []);
  const frame = useSignal(0);
  const now = Math.max(frame.value, performance.now());
  const moving = playing.value && !reducedMotion.value;
  const sent = moving
    ? run.value.events.slice(state.seen + 1, index.value + 1).filter((event) => event.type === "send")
    : [];
  const added = sent.slice(-4).map((send) => ({ message: run.value.messages.get(send.id)!, born: now }));
  state.seen = index.value;
  state.dots = [...state.dots, ...added]
    .filter(({ message, born }) => moving && now - born < DOT_MS && !isFeatured(message) && isDrawable(message, layout))
    .slice(0, MAX_MESSAGES);
  useEffect(() => {
    const request = state.dots.length ? requestAnimationFrame((time) => (frame.value = time)) : 0;
    return () => cancelAnimationFrame(request);
  });
  return (
    <>
      {state.dots.map(({ message, born }) => {
        const { wire, reach } = pathOf(message, layout);
        const part = (now - born) / DOT_MS;
        const { x, y } = along(wire, Math.min(part, reach));
        return <circle class={part > reach ? "dot lost" : "dot"} cx={x} cy={y} r={3} />;
      })}
    </>
  );
}
