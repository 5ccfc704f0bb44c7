// The nodes in the circle. They are buttons, so that a keyboard reaches them.
import { computed } from "@preact/signals";
import { atMost, isDown, type Node, opinionOf } from "../model/cluster";
import { type Entry, TONES } from "../model/run";
import { copies, counted, keyLabel, number, shortTimestamp } from "../model/text";
import { Badge, Chip, classes } from "../panels/parts";
import { cluster, commands, currentStep, data, index, isRewound, lastPulse, mayShow, mentions, run } from "../player";
import { arcs, focus, hueOf, load as clients, operation, quorums, scene, silent } from "../scene";
import { draft, openNode, panel, pointed, preview, side, stable } from "../view";
import { PowerButton } from "./Controls";
import { type Layout, type Place, rem } from "./layout";

/** A smaller dot has no room for a number that can be read. */
const MIN_NUMBERED_DOT = 0.7;
const RANKS = ["1st", "2nd", "3rd", "4th", "5th", "6th", "7th"];

/** False while the picture is not about one key. */
const showsKey = computed(() => {
  if (scene.value === "inside") return !!operation.value;
  return !["load", "commit", "gossip"].includes(scene.value);
});
/** A lesson keeps the leader out of its pictures, until it asks for it. */
const showsLeader = computed(
  () => !currentStep.value || commands.value.some((it) => it.index <= index.value && /^leader$/i.test(it.text)),
);
const peaks = computed(() => clients.value?.peaks(index.value));
/** The longest queue of the whole run, so that the bars keep their scale while it plays. */
const longestQueue = computed(() => Math.max(1, ...(clients.value?.peaks().values() ?? [])));

/** The loads of the present stay on the nodes while a request plays in slow motion. */
const latest = computed(() => (isRewound.value ? undefined : lastPulse.value));
/** Only nodes with a capacity can be busy. */
const hasMeters = computed(
  () =>
    cluster.value.nodes.some(({ queue }) => queue !== undefined) &&
    (!!cluster.value.areClientsRunning || (!!peaks.value && peaks.value.size > 0)),
);

/** Returns a node's load as a bar with its text. In the scene of a load, the bar is its queue. */
function meterOf({ name, queue }: Node) {
  if (queue === undefined || !hasMeters.value) return undefined;
  if (latest.value && cluster.value.areClientsRunning) {
    // Maps, because a node may be called "constructor".
    const [busy, queued] = [latest.value.loads, latest.value.queues].map((all) =>
      new Map(Object.entries(all)).get(name),
    );
    if (busy === undefined) return undefined;
    return { text: queued ? `${number(queued)} queued` : `${busy}% busy`, fill: busy / 100, queued };
  }
  const peak = peaks.value?.get(name) ?? 0;
  // After the end the queues are empty, and only their peaks tell what has happened.
  const isOver = peak > 0 && !queue && !cluster.value.areClientsRunning;
  const text = isOver ? `peak queue ${number(peak)}` : queue ? `${number(queue)} queued` : "no queue";
  return {
    text,
    queued: isOver ? peak : queue,
    fill: Math.min(1, queue / longestQueue.value),
    peak: peak / longestQueue.value,
  };
}

/** Returns a node's value of the key in focus, and the value that it overwrote during the present command. */
function holding(name: string) {
  if (!focus.value || draft.value || !showsKey.value) return {};
  const { key } = focus.value;
  const [last, before] = run.value.survivingStores(key, name, index.value).reverse();
  if (run.value.hasExpired(last, index.value)) return { value: { text: "(expired)", tone: "hollow" } };
  const fresh = last && last.index > (cluster.value.command?.index ?? Infinity) && last.version !== before?.version;
  // A refused update or a retry stores the same value once more, under a new version.
  const isRewritten = last?.value === before?.value;
  return {
    value: run.value.value(key, last?.version),
    timestamp: mentions("timestamp") && last?.version ? shortTimestamp(last.version) : undefined,
    // A value alone is ambiguous in a lesson with several keys.
    label: scene.value !== "ring" && run.value.keys.size > 1 ? keyLabel(key, 8) : undefined,
    overwritten: fresh && !isRewritten ? run.value.value(key, before?.version) : undefined,
  };
}

const copiesOf = ({ name, figures }: Node) =>
  preview.value ? preview.value.copies.find(([other]) => other === name)?.[1] : figures?.keys;

/** A real node does not know the copies of the others, so a cluster is empty only if all say so. */
const isEmpty = computed(() => cluster.value.nodes.every((node) => copiesOf(node) === 0));

/** Adds the time to a count that may have changed since. */
const dated = ({ isUncounted, figures }: Node, count: string) =>
  isUncounted && figures ? `${count} at ${(figures.virtual_us / 1e6).toFixed(2)} s` : count;

/** Returns a node's number of copies. While there are none, its share of the ring says more. */
function sizeOf(node: Node) {
  const share = arcs.value?.shares.find(([name]) => name === node.name)?.[1];
  if (isEmpty.value && !["ring", "preview"].includes(scene.value)) return undefined;
  if (isEmpty.value && share && !operation.value) return `${share} of the ring`;
  const count = copiesOf(node);
  if (count === undefined) return undefined;
  return preview.value ? copies(count) : dated(node, atMost(node) + copies(count));
}

const hasRing = computed(() => ["ring", "preview"].includes(scene.value));

/** A card has its size only if that is what the picture is about. Pointing at it always tells. */
const showsSize = computed(() => {
  if (preview.value || (currentStep.value && zones.value.length > 1)) return true;
  const isSandbox = data.mode === "live" && !currentStep.value;
  return hasRing.value && !focus.value && !isSandbox;
});

function hintsOf(node: Node) {
  const count = [...node.hints.values()].reduce((sum, count) => sum + count, 0);
  return count > 0 && mayShow("hint") ? dated(node, counted(count, "hint")) : undefined;
}

const showsTerms = computed(() => !!currentStep.value && scene.value === "cluster" && showsLeader.value);

function termOf({ name, beliefs, leader }: Node) {
  if (!beliefs) return undefined;
  const { nodes } = cluster.value;
  const votes = nodes.filter((it) => it.beliefs?.term === beliefs.term && it.beliefs.vote === name).length;
  // The founder of a cluster leads without an election.
  const isElected = votes > nodes.length / 2;
  const role = leader ? (isElected ? `${votes} of ${nodes.length} votes` : "leads") : roleOfFollower(beliefs);
  return { role, number: beliefs.term, votes: leader && isElected ? `${votes} votes` : undefined };
}

function roleOfFollower({ leader, vote }: Entry<"beliefs">) {
  if (vote && vote === leader) return `voted for ${vote}`;
  return leader ? `follows ${leader}` : "has no leader";
}

/** A card has its name and its figures. It keeps the room for its other lines while the scene may need them. */
export const linesOfCards = computed(() => {
  const hasSubject = (showsKey.value && !!focus.value) || !!silent.value || showsTerms.value;
  return 2 + Number(hasSubject) + Number(hasMeters.value);
});

const zones = stable(() => [...new Set(cluster.value.nodes.map(({ zone }) => zone))].sort());

/** A tile has room for one fact, if a lesson is about it. */
export const hasTileNotes = computed(
  () => !!currentStep.value && (mentions("timestamp") || showsTerms.value || zones.value.length > 1),
);

function noteOf(node: Node, timestamp?: string) {
  if (!hasTileNotes.value || isDown(node)) return undefined;
  if (mentions("timestamp")) return node.faults.at(0) ?? timestamp;
  if (showsTerms.value) return termOf(node)?.votes ?? (node.beliefs && `term ${node.beliefs.term}`);
  return copiesOf(node) === undefined ? undefined : copies(copiesOf(node)!);
}

function appearance(node: Node) {
  const { name, zone, state, faults } = node;
  const rank = (showsKey.value ? focus.value?.replicas.findIndex(([replica]) => replica === name) : undefined) ?? -1;
  const held = holding(name);
  return {
    name,
    zone: zone && `zone ${zone}`,
    zoneTone: TONES[zones.value.indexOf(zone) % TONES.length],
    hue: hueOf(name),
    down: isDown(node),
    leader: node.leader && showsLeader.value,
    rank: RANKS[rank] as string | undefined,
    skipped: showsKey.value && scene.value === "ring" && focus.value?.skipped.includes(name),
    quorums: Object.entries(quorums.value ?? {}).flatMap(([kind, names]) => (names.includes(name) ? kind : [])),
    // With one replica, a lesson has nothing to coordinate.
    coordinator: operation.value?.start.node === name && !(currentStep.value && cluster.value.ring?.replicas === 1),
    condition: [...new Set([state, ...faults])].filter((word) => word !== "up").join(", "),
    faulty: !isDown(node) && (faults.length > 0 || !["up", "joining", "leaving"].includes(state)),
    size: sizeOf(node),
    showsSize: showsSize.value,
    showsRank: hasRing.value,
    hints: hintsOf(node),
    meter: isDown(node) ? undefined : meterOf(node),
    term: showsTerms.value && !operation.value && !isDown(node) ? termOf(node) : undefined,
    opinion: silent.value && silent.value.name !== name && !isDown(node) && opinionOf(node.beliefs, silent.value.name),
    note: noteOf(node, held.timestamp),
    ...held,
  };
}

type Appearance = ReturnType<typeof appearance>;

const nodes = stable(() => cluster.value.nodes.map(appearance));
const isSelected = (name: string) => side.value?.includes(name) ?? openNode.value === name;

export function select(name: string) {
  if (side.value) side.value = isSelected(name) ? side.value.filter((other) => other !== name) : [...side.value, name];
  else panel.value = isSelected(name) ? undefined : { node: name };
}

export function Nodes({ layout }: { layout: Layout }) {
  return (
    <>
      {nodes.value.map(
        (node) =>
          layout.nodes.has(node.name) && <Seat key={node.name} node={node} place={layout.nodes.get(node.name)!} />,
      )}
    </>
  );
}

function Seat({ node, place }: { node: Appearance; place: Place }) {
  const { name, zone, hue, down, faulty, condition, leader, rank, value, size, meter, quorums, opinion } = node;
  const { x, y, width, height, shape, scale } = place;
  const facts = [zone, condition || "up", leader && "leader", rank && `${rank} replica`, meter?.text, size];
  const flags = { down, faulty, leader, replica: rank, both: quorums.length > 1, selected: isSelected(name) };
  return (
    <div
      class={`seat as-${shape}`}
      style={{ left: rem(x), top: rem(y), width: rem(width), height: rem(height), fontSize: `${scale}rem` }}
    >
      <button
        class={`node ${classes(flags)}`}
        title={[name, ...facts, value && `holds ${value.text}`].filter(Boolean).join(", ")}
        aria-pressed={isSelected(name)}
        data-opinion={opinion || undefined}
        onClick={() => select(name)}
        onPointerEnter={() => (pointed.value = name)}
        onPointerLeave={() => (pointed.value = undefined)}
      >
        {shape === "card" && <Card {...node} />}
        {shape === "tile" && <Tile {...node} />}
        {shape === "dot" && <Badge name={scale < MIN_NUMBERED_DOT ? "" : name} hue={hue} />}
      </button>
      {shape !== "dot" && <PowerButton name={name} down={down} />}
    </div>
  );
}

const Meter = ({ meter, hue }: Appearance) =>
  meter ? <span class={`meter h${hue ?? 0}`} style={{ "--fill": meter.fill, "--peak": meter.peak }} /> : null;

/** The labels on a node's lower edge. */
const Tags = ({ quorums, hints }: Appearance) => (
  <span class="tags below">
    {quorums.map((quorum) => (
      <span class={`chip quorum-of ${quorum}`}>{quorum}</span>
    ))}
    {hints && (
      <span class="chip hints">
        <i class="glyph hint-glyph" />
        {hints}
      </span>
    )}
  </span>
);

const Zone = ({ zone, zoneTone }: Appearance) => (zone ? <span class={`zone chip ${zoneTone}`}>{zone}</span> : null);

const Tile = (node: Appearance) => (
  <>
    <span class="tags above">
      <Zone {...node} />
    </span>
    <span class="line">
      <Badge name={node.name} hue={node.hue} />
      {node.leader && "★"}
    </span>
    {node.value ? (
      <Chip key={node.value.tone} value={node.value} />
    ) : (
      <span class="line gauge">
        <Meter {...node} />
        {!!node.meter?.queued && <b class="queued">{number(node.meter.queued)}</b>}
      </span>
    )}
    {node.note && <span class="tile-note">{node.note}</span>}
    <Tags {...node} hints={undefined} />
  </>
);

/** A word that has no room in its line is left out, so the important ones come first. */
function Card(node: Appearance) {
  const { name, hue, leader, rank, skipped, coordinator, condition, size, meter, term, opinion } = node;
  const { value, label, timestamp, overwritten } = node;
  const role = coordinator ? "coordinator" : node.showsRank && rank === RANKS[0] && "primary";
  return (
    <>
      <span class="tags above">
        <Zone {...node} />
        {role && <span class="role">{role}</span>}
        {leader && <span class="role">{role ? "★" : "★ leader"}</span>}
      </span>
      <span class="line">
        <Badge name={name} hue={hue} />
        <b class="name">{name}</b>
        {node.showsRank && (rank || skipped) && <span class="rank">{rank ?? "skipped"}</span>}
      </span>
      {value && (
        <span class="line value">
          {label && <span class="key-label">{label} =</span>}
          <Chip key={value.tone} value={value} />
          {overwritten && <del>{overwritten.text}</del>}
        </span>
      )}
      {term && <span class="line">{term.role}</span>}
      {opinion && (
        <b class={`opinion ${opinion}`}>
          {silent.value?.name}: {opinion}
        </b>
      )}
      <span class="line small">
        {condition && <b class="condition">{condition}</b>}
        {term && <b>term {term.number}</b>}
        {timestamp && <b class="timestamp">timestamp {timestamp}</b>}
        {node.showsSize && !node.down && <span class="count">{size}</span>}
      </span>
      {meter && (
        <span class="line small gauge">
          <Meter {...node} />
          <b class={classes({ queue: true, queued: meter.queued })}>{meter.text}</b>
        </span>
      )}
      <Tags {...node} />
    </>
  );
}
