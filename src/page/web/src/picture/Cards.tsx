// The nodes. They are buttons, so that a keyboard reaches them.
import { computed, type ReadonlySignal } from "@preact/signals";
import { atMost, isDown, type Node, opinionOf } from "../model/cluster";
import { isRefused, TONES } from "../model/run";
import { copies, counted, number, shorten, shortTimestamp } from "../model/text";
import { Badge, Chip, classes } from "../panels/parts";
import { cluster, commands, currentStep, index, mayShow, mentions, run } from "../player";
import {
  arcs,
  commit,
  focus,
  hidesRing,
  hueOf,
  inside,
  isQuorumDraft,
  load as clients,
  operation,
  silent,
} from "../scene";
import { draft, openNode, panel, pointed, preview, side, stable } from "../view";
import { type Layout, rem } from "./layout";

const RANKS = ["1st", "2nd", "3rd", "4th", "5th", "6th", "7th"];

/** False while the picture is not about one key. */
const showsKey = computed(() => !clients.value && !commit.value && (!inside.value || !!operation.value));
/** A lesson keeps the leader out of its pictures, until it asks for it. */
const showsLeader = computed(
  () => !currentStep.value || commands.value.some((it) => it.index <= index.value && /^leader$/i.test(it.text)),
);
const peaks = computed(() => clients.value?.peaks(index.value));
/** The longest queue of the whole run, so that the bars keep their scale while it plays. */
const longestQueue = computed(() => Math.max(1, ...(clients.value?.peaks().values() ?? [])));

/** Returns a node's queue as a bar, while clients fill the picture and nodes have a capacity. */
function laneOf({ name, queue }: Node) {
  if (!peaks.value || queue === undefined) return undefined;
  const peak = peaks.value.get(name) ?? 0;
  // After the end the queues are empty, and only their peaks tell what has happened.
  const isOver = peak > 0 && !queue && !cluster.value.areClientsRunning;
  const text = isOver ? `longest queue: ${number(peak)}` : queue ? `${number(queue)} queued` : "no queue";
  return { text, fill: Math.min(1, queue / longestQueue.value), peak: peak / longestQueue.value };
}

/** Returns a node's value of the key in focus, and the value that it overwrote during the present command. */
function holding(name: string) {
  if (!focus.value || draft.value || !showsKey.value) return {};
  const { key } = focus.value;
  const [last, before] = run.value.survivingStores(key, name, index.value).reverse();
  if (run.value.hasExpired(last, index.value)) return { value: { text: "(expired)", tone: "hollow" } };
  const fresh = last && last.index > (cluster.value.command?.index ?? Infinity) && last.version !== before?.version;
  // A refused update stores the value that it found once more, under a new version.
  const end = operation.value?.end;
  const isRewritten = end && isRefused(end) && last?.value === before?.value;
  return {
    value: run.value.value(key, last?.version),
    timestamp: mentions("timestamp") && last?.version ? shortTimestamp(last.version) : undefined,
    // A value alone is ambiguous in a lesson with several keys.
    label: hidesRing.value && run.value.keys.size > 1 ? shorten(key, 8) : undefined,
    overwritten: fresh && !isRewritten ? run.value.value(key, before?.version) : undefined,
  };
}

/** Returns the quorums that a replica is in, if the write reaches the first ones and the read asks the last ones. */
function quorums(rank: number): string[] {
  if (!isQuorumDraft.value || rank < 0) return [];
  const { read, write } = draft.value!;
  return [...(rank < write ? ["W"] : []), ...(rank >= focus.value!.replicas.length - read ? ["R"] : [])];
}

const copiesOf = ({ name, figures }: Node) =>
  preview.value ? preview.value.copies.find(([other]) => other === name)?.[1] : figures?.keys;

/** A real node does not know the copies of the others, so a cluster is empty only if all say so. */
const isEmpty = computed(() => cluster.value.nodes.every((node) => copiesOf(node) === 0));

/** Adds the time to a count that may have changed since. */
const dated = ({ isUncounted, figures }: Node, count: string) =>
  isUncounted && figures ? `${count} at ${(figures.virtual_us / 1e6).toFixed(2)} s` : count;

/** Returns a node's number of copies. While there are none, its share of the ring says more. */
function loadOf(node: Node) {
  const share = arcs.value?.shares.find(([name]) => name === node.name)?.[1];
  if (isEmpty.value && (hidesRing.value || inside.value)) return undefined;
  if (isEmpty.value && share && !operation.value) return { size: parseFloat(share), text: `${share} of the ring` };
  const size = copiesOf(node);
  return size === undefined
    ? undefined
    : { size, text: preview.value ? copies(size) : dated(node, atMost(node) + copies(size)) };
}

function hintsOf(node: Node) {
  const count = [...node.hints.values()].reduce((sum, count) => sum + count, 0);
  return count > 0 && mayShow("hint") ? dated(node, counted(count, "hint")) : undefined;
}

function termOf({ beliefs, leader }: Node) {
  if (!beliefs) return undefined;
  const role = leader ? "leads" : beliefs.leader ? `follows ${beliefs.leader} in` : "has no leader in";
  return `${role} term ${beliefs.term}`;
}

const zones = stable(() => [...new Set(cluster.value.nodes.map(({ zone }) => zone))].sort());

function appearance(node: Node) {
  const { name, zone, state, faults } = node;
  const rank = (showsKey.value ? focus.value?.replicas.findIndex(([replica]) => replica === name) : undefined) ?? -1;
  return {
    name,
    zone: zone && `zone ${zone}`,
    zoneTone: TONES[zones.value.indexOf(zone) % TONES.length],
    hue: hueOf(name),
    down: isDown(node),
    leader: node.leader && showsLeader.value,
    rank: RANKS[rank] as string | undefined,
    skipped: showsKey.value && !hidesRing.value && focus.value?.skipped.includes(name),
    quorums: quorums(rank),
    // With one replica, a lesson has nothing to coordinate.
    coordinator: operation.value?.start.node === name && !(currentStep.value && cluster.value.ring?.replicas === 1),
    condition: [...new Set([state, ...faults])].filter((word) => word !== "up").join(", "),
    faulty: faults.length > 0 || !["up", "joining", "leaving"].includes(state),
    load: loadOf(node),
    hints: hintsOf(node),
    queue: node.queue ? `${number(node.queue)} queued` : undefined,
    lane: laneOf(node),
    term: hidesRing.value && showsLeader.value && !operation.value && !isDown(node) ? termOf(node) : undefined,
    opinion: silent.value && silent.value.name !== name && !isDown(node) && opinionOf(node.beliefs, silent.value.name),
    ...holding(name),
  };
}

type Appearance = ReturnType<typeof appearance>;

const nodes = stable(() => cluster.value.nodes.map(appearance));
const byName = computed(() => new Map(nodes.value.map((node) => [node.name, node])));
const largest = computed(() => Math.max(1, ...nodes.value.map(({ load }) => load?.size ?? 0)));
const isSelected = (name: string) => side.value?.includes(name) ?? openNode.value === name;

export function select(name: string) {
  if (side.value) side.value = isSelected(name) ? side.value.filter((other) => other !== name) : [...side.value, name];
  else panel.value = isSelected(name) ? undefined : { node: name };
}

export function Cards({ layout }: { layout: ReadonlySignal<Layout> }) {
  const { cards, blocks, cardHeight, compact } = layout.value;
  return (
    <>
      {nodes.value
        .filter(({ name }) => cards.has(name))
        .map((node) => (
          <button
            key={node.name}
            {...attributes(node, compact ? "compact" : "full")}
            style={{ top: rem(cards.get(node.name)! - cardHeight / 2), height: rem(cardHeight), ...fill(node) }}
          >
            <Face {...node} />
          </button>
        ))}
      {blocks.map(({ top, names }) => (
        <div class="bars" style={{ top: rem(top) }}>
          {names.map((name) => (
            <button
              key={name}
              {...attributes(byName.value.get(name)!, "small")}
              style={fill(byName.value.get(name)!)}
            />
          ))}
        </div>
      ))}
    </>
  );
}

const fill = ({ load, lane }: Appearance) => ({
  "--fill": lane?.fill ?? (load?.size ?? 0) / largest.value,
  "--peak": lane?.peak,
});

function attributes(
  { name, zone, down, faulty, condition, leader, rank, value, load, queue }: Appearance,
  size: string,
) {
  const facts = [zone, condition || "up", leader && "leader", rank && `${rank} replica`, queue, load?.text];
  return {
    class: `node ${size} ${classes({ down, faulty, leader, replica: rank, selected: isSelected(name) })}`,
    title: [name, ...facts, value && `holds ${value.text}`].filter(Boolean).join(", "),
    "aria-pressed": isSelected(name),
    onClick: () => select(name),
    onPointerEnter: () => (pointed.value = name),
    onPointerLeave: () => (pointed.value = undefined),
  };
}

/** A word that has no room in its line is left out, so the important ones come first. */
function Face({
  name,
  zone,
  zoneTone,
  hue,
  down,
  leader,
  rank,
  skipped,
  quorums,
  coordinator,
  condition,
  load,
  hints,
  queue,
  lane,
  term,
  opinion,
  value,
  label,
  timestamp,
  overwritten,
}: Appearance) {
  const roles = [coordinator && "coordinator", rank === RANKS[0] && "primary", leader && "★ leader"].filter(Boolean);
  return (
    <>
      <span class="facts">
        <span class="line">
          <Badge name={name} hue={hue} />
          <b class="name">{name}</b>
          {rank && <span class="rank">{rank}</span>}
          {skipped && <span class="rank">skipped</span>}
          {roles.map((role) => (
            <span class="role">{role}</span>
          ))}
        </span>
        <span class="line">
          {condition && <b class="condition">{condition}</b>}
          {term && <span>{term}</span>}
          {opinion && (
            <b class={`opinion ${opinion}`}>
              {silent.value?.name}: {opinion}
            </b>
          )}
          {zone && <span class={`zone chip ${zoneTone}`}>{zone}</span>}
          {timestamp && <b class="timestamp">timestamp {timestamp}</b>}
          {lane && !down && <span class={`lane h${hue ?? 0}`} />}
          {!down && (lane || queue) && <b class="queue">{lane?.text ?? queue}</b>}
          {!down && !lane && load && !condition && !hints && !(zone && value) && !timestamp && (
            <span class={`bar h${hue ?? 0}`} />
          )}
          {!down && !lane && load && <span class="count">{load.text}</span>}
          {hints && !lane && <b>{hints}</b>}
        </span>
      </span>
      {quorums.map((quorum) => (
        <span class={`chip ${quorum === "W" ? "solid" : "hollow"}`}>{quorum}</span>
      ))}
      {value && label && <span class="key-label">{label} =</span>}
      {value && (
        <span class={classes({ value: true, long: value.text.length > 7 })}>
          <Chip key={value.tone} value={value} />
          {overwritten && <del>{overwritten.text}</del>}
        </span>
      )}
    </>
  );
}
