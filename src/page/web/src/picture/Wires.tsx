// The messages that are played in slow motion, and the cuts in the network that stop them.
import { computed } from "@preact/signals";
import { kindOf, messageName } from "../model/describe";
import { clamp } from "../model/numbers";
import { TRAVEL } from "../model/pace";
import type { Entry, Message } from "../model/run";
import { atEnd, cluster, commands, index, mayShow, pace, playing, position, run } from "../player";
import { focus, operation } from "../scene";
import { draft, panel, reducedMotion } from "../view";
import { settle } from "./labels";
import { along, beginning, type Box, heading, type Layout, type Point, rem, type Wire } from "./layout";

const MAX_MESSAGES = 40;

export const isLost = ({ arrivals }: Message) => arrivals.length > 0 && arrivals[0].fate !== "delivered";
const hasEnded = ({ arrivals }: Message) => arrivals.length > 0 && arrivals[0].index <= index.value;
const isFeatured = ({ send }: Message) => pace.value.featured.has(send);
const isReply = ({ send }: Message) => kindOf(send.what) === "reply" || send.what === "vote";
const isQuestion = ({ send }: Message) => kindOf(send.what) === "request" || send.what === "ask for vote";
const isAboutGossip = computed(() => run.value.all("scene").some(({ name }) => name === "gossip"));
/** Gossip never ends, and would hide all other messages. */
export const isRoutine = (what: string) => kindOf(what) === "gossip" && !isAboutGossip.value;
/** A lesson leaves out the writes of a read until it has spoken of repairs. */
export const isExplained = ({ send }: Message) => !send.what.startsWith("write back") || mayShow("repair");
const isDrawable = ({ send: { from, to } }: Message, { nodes }: Layout) =>
  from !== to && nodes.has(from) && nodes.has(to);

/**
 * The messages of the shown request leave a trail. Those of no request, such as a hint or a vote, and lost ones do so
 * during their command. A lost one also does while it is explained.
 */
function lingers(message: Message): boolean {
  const { send, arrivals } = message;
  if (isFeatured(message) && operation.value?.messages.includes(message)) return true;
  const isRecent = isFeatured(message) && arrivals[0].index > (cluster.value.command?.index ?? 0);
  if (!isLost(message)) return isRecent && send.op === undefined;
  const explained = panel.value && "mark" in panel.value && panel.value.mark?.ops.includes(send.op!);
  return isRecent || (!!explained && send.index > (cluster.value.network?.index ?? 0));
}

/** The messages to draw. During playback, those that are not featured are left to `Particles`. */
export const messages = computed(() => {
  const isShown = (message: Message) => (hasEnded(message) ? lingers(message) : isFeatured(message) || !playing.value);
  const all = draft.value ? [] : [...run.value.messages.values()];
  const sent = all.filter(
    (message) => message.send.index <= index.value && isExplained(message) && !isRoutine(message.send.what),
  );
  return sent.filter(isShown).slice(-MAX_MESSAGES);
});

/** Returns the part of its wire that a message travels. A partition stops it at the cut. */
export const reachOf = (fate: Entry<"arrive">["fate"], wire: Wire, layout: Layout) =>
  fate === "cut" ? layout.crossing(wire) : fate === "dropped" ? 0.85 : 1;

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

const pathData = (wire: Wire) => wire.map(({ x, y }, i) => `${i ? "L" : "M"}${x.toFixed(1)} ${y.toFixed(1)}`).join("");

export function Arrow({ wire }: { wire: Wire }) {
  const { x, y } = wire.at(-1)!;
  return (
    <>
      <path d={pathData(wire)} />
      <path class="tip" d="M1 0l-10 -5v10z" transform={`translate(${x} ${y}) rotate(${heading(wire)})`} />
    </>
  );
}

export function Wires({ layout }: { layout: Layout }) {
  const drawn = messages.value
    .filter((message) => isDrawable(message, layout))
    .map((message) => {
      const wire = layout.wire(message.send.from, message.send.to);
      const reach = reachOf(message.arrivals[0]?.fate ?? "delivered", wire, layout);
      const trail = beginning(wire, reach * (hasEnded(message) ? 1 : progress(message)));
      return { message, wire, trail, ended: hasEnded(message) };
    });
  return (
    <>
      <svg class="wires" viewBox={`0 0 ${layout.width} ${layout.height}`} aria-hidden="true">
        {layout.borders.map(({ wire, isCut }) => (
          <g class={isCut ? "border" : "border open"}>
            <path class="band" d={pathData(wire)} />
            <path d={pathData(wire)} />
          </g>
        ))}
        {drawn.map(({ message, wire, trail, ended }) => {
          if (!ended && !hasLabel(message)) return null;
          const hasArrived = ended && !isLost(message);
          // A reply goes back along the wire of its request.
          return (
            <>
              {!hasArrived && <path class="ahead" d={pathData(wire)} />}
              {!isReply(message) && (hasArrived ? <Arrow wire={wire} /> : <path d={pathData(trail)} />)}
            </>
          );
        })}
      </svg>
      <Labels drawn={drawn} layout={layout} />
    </>
  );
}

/** A message, with its wire and the part of it that it has travelled. */
interface Drawn {
  message: Message;
  wire: Wire;
  trail: Wire;
  ended: boolean;
}

const FATE_SIZE = 20;
const CHIP_HEIGHT = 22;
/** A generous width of a letter. */
const LETTER = 8.5;

/** Names the messages that travel, and marks the fate of the others. */
function Labels({ drawn, layout }: { drawn: Drawn[]; layout: Layout }) {
  const taken: Box[] = [...layout.nodes.values()];
  // A label that gave way while it travels would jump.
  const isTravelling = playing.value && !atEnd.value;
  const place = ({ x, y }: Point) => ({ left: rem(x), top: rem(y) });

  // Of the messages on one wire, the last one tells the most.
  const wireOf = ({ message: { send } }: Drawn) => `${send.from} ${send.to}`;
  const lastOnWire = (some: Drawn[]) => [...new Map(some.map((it) => [wireOf(it), it])).values()];
  const travelling = drawn.filter(({ message, ended }) => !ended && hasLabel(message));
  const unlabelled = drawn.filter(({ message, ended }) => !ended && !hasLabel(message));
  const busy = travelling.map(wireOf);
  const hasFate = (it: Drawn) => isLost(it.message) || (!isQuestion(it.message) && !busy.includes(wireOf(it)));
  const fates = lastOnWire(drawn.filter((it) => it.ended && hasFate(it)));
  return (
    <>
      {fates.map(({ message, wire, trail }) => {
        const name = messageName(run.value, message);
        const at = isLost(message) ? trail.at(-1)! : along(wire, 0.5);
        const style = place(settle({ ...at, width: FATE_SIZE, height: FATE_SIZE }, taken));
        if (isLost(message)) return <span class="fate lost" style={style} title={`${name}: lost`} data-symbol="✕" />;
        const kind = kindOf(message.send.what);
        if (kind !== "reply")
          return (
            <span class="fate" style={style} title={name}>
              <i class={`glyph ${kind}-glyph`} />
            </span>
          );
        return <span class="fate" style={style} title={name} data-symbol={name.startsWith("refused") ? "!" : "✓"} />;
      })}
      {unlabelled.map(({ message, trail }) => (
        <i class={`waiting glyph ${kindOf(message.send.what)}-glyph`} style={place(trail.at(-1)!)} />
      ))}
      {lastOnWire(travelling).map(({ message, trail }) => {
        const name = messageName(run.value, message);
        const box = { ...trail.at(-1)!, width: LETTER * (name.length + 4), height: CHIP_HEIGHT };
        const tone = run.value.payload(message)?.tone ?? "hollow";
        return (
          <span class={`message chip ${tone}`} style={place(isTravelling ? box : settle(box, taken))}>
            <i class={`glyph ${kindOf(message.send.what)}-glyph`} />
            {name}
          </span>
        );
      })}
    </>
  );
}
