import { isDown, type Node } from "../model/cluster";
import { counted, number, quoted, seconds } from "../model/text";
import { cluster, data, index, run } from "../player";
import type { LogLoss, LogRecord } from "../recording";
import { arcs, focus } from "../scene";
import { panel } from "../view";
import { partitionCommand } from "./Actions";
import { Chip, CommandButton, KeyButton, Panel } from "./parts";

/** The recorder keeps track of which of so many records are obsolete. */
const MAX_LOG_ROWS = 20;
const MAX_CHANGE_ROWS = 30;

const condition = (node: Node) => [node.state, ...node.faults, ...(node.leader ? ["leader"] : [])].join(", ");

export function NodeDetails({ name }: { name: string }) {
  const node = cluster.value.nodes.find((node) => node.name === name);
  return (
    <Panel title={name}>
      <div class="details" tabIndex={0}>
        {!node && <p>{name} is not in the ring at this time.</p>}
        {node && data.mode === "live" && (
          <div class="buttons">
            {commandsFor(node).map((line) => (
              <CommandButton line={line} />
            ))}
          </div>
        )}
        {node && <Figures node={node} />}
        {node && <Cache node={node} />}
        <Log name={name} />
        {node && !isDown(node) && <Beliefs node={node} />}
        <Changes name={name} />
      </div>
    </Panel>
  );
}

function commandsFor(node: Node): string[] {
  const { name, state } = node;
  if (isDown(node)) return [`restart ${name}`];
  const lines = [`kill ${name}`, `${state === "paused" ? "resume" : "pause"} ${name}`];
  if (cluster.value.nodes.length > 1) lines.push(partitionCommand([name]));
  if (focus.value) lines.push(`get ${quoted(focus.value.key)} --via ${name} --consistency one`);
  return lines;
}

/** A list of facts. Those without a value are left out. */
const Facts = ({ facts }: { facts: Record<string, string | false | undefined> }) => (
  <dl>
    {Object.entries(facts).map(
      ([name, value]) =>
        value && (
          <>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </>
        ),
    )}
  </dl>
);

function Figures({ node }: { node: Node }) {
  const { figures } = node;
  const share = arcs.value?.shares.find(([name]) => name === node.name)?.[1];
  const hints = [...node.hints].map(([target, count]) => `${number(count)} for ${target}`).join(", ");
  return (
    <Facts
      facts={{
        State: condition(node),
        Ring: counted(node.vnodes, "virtual node") + (share ? `, primary for ${share}` : ""),
        Queue: node.queue !== undefined && counted(node.queue, "request"),
        Copies: figures !== undefined && number(figures.keys),
        Log: figures && counted(figures.log_bytes, "byte"),
        Hints: hints || ((data.mode !== "watch" || figures?.hints) && "none"),
      }}
    />
  );
}

function Beliefs({ node }: { node: Node }) {
  if (!node.beliefs) return null;
  const { leader, term, suspects, dead } = node.beliefs;
  const up = cluster.value.nodes
    .map(({ name }) => name)
    .filter((name) => ![node.name, ...suspects, ...dead].includes(name));
  return (
    <>
      <h3>{node.name} believes</h3>
      <Facts
        facts={{
          Leader: `${leader ?? "none"}, term ${term}`,
          Suspected: suspects.join(" "),
          Dead: dead.join(" "),
          Up: up.length > 12 ? `${up.length} others` : up.join(" "),
        }}
      />
    </>
  );
}

function Cache({ node }: { node: Node }) {
  const cache = run.value.all("cache").findLast((event) => event.node === node.name && event.index <= index.value);
  if (!cache) return null;
  if (isDown(node)) return <h3>Cache: lost with the process</h3>;
  const { entries, capacity, hits, misses, newest, oldest } = cache;
  const between = entries - newest.length - 1;
  return (
    <>
      <h3>
        Cache: {number(entries)} of {counted(capacity, "value")}, {counted(hits, "hit")}, {number(misses)}{" "}
        {misses === 1 ? "miss" : "misses"}
      </h3>
      {entries > 0 && oldest === undefined && <p>It has several shards, and each evicts on its own.</p>}
      {oldest !== undefined && (
        <dl class="cache">
          <dt>Latest first</dt>
          <dd>
            {newest.map((key) => (
              <KeyButton name={key} />
            ))}
            {between > 0 && <span>{number(between)} more</span>}
            {between >= 0 && <KeyButton name={oldest} />}
          </dd>
          <dt>Evicted next</dt>
          <dd>
            <KeyButton name={oldest} />
            {entries < capacity && <span>after {counted(capacity - entries, "more value")}</span>}
          </dd>
        </dl>
      )}
    </>
  );
}

function Log({ name }: { name: string }) {
  const events = run.value.all("log").filter((event) => event.node === name && event.index <= index.value);
  const last = events.at(-1);
  if (!last) return null;
  const unbroken = events.slice(events.findLastIndex((event) => !event.continues));
  const records = unbroken.flatMap((event) => event.records).slice(-MAX_LOG_ROWS);
  const obsolete = new Set(unbroken.flatMap((event) => event.obsolete ?? []));
  const state = ([sequence]: LogRecord) =>
    [obsolete.has(sequence) && "obsolete", sequence > last.synced && "not synced"].filter(Boolean).join(", ");
  const loss = events.findLast((event) => event.lost)?.lost;
  return (
    <>
      {loss && <Loss loss={loss} />}
      <h3>
        Log at {seconds(last.virtual_us)}: {records.length < last.total && `last ${records.length} of `}
        {counted(last.total, "record")}, synced through {last.synced}
      </h3>
      <Records kind="wal" records={records} state={state} />
    </>
  );
}

function Loss({ loss: { virtual_us, power_loss, after, count, records } }: { loss: LogLoss }) {
  return (
    <>
      <h3>
        The {power_loss ? "power loss" : "kill"} at {seconds(virtual_us)} took{" "}
        {count ? `${counted(count, "record")} after record ${after}` : "no record"}
      </h3>
      {records.length > 0 && <Records kind="lost-records" records={records} state={() => "lost"} />}
    </>
  );
}

/** Lists records, the newest first. */
const Records = (list: { kind: string; records: LogRecord[]; state: (record: LogRecord) => string }) => (
  <table class={list.kind}>
    <thead>
      <tr>
        <th>Seq</th>
        <th>Record</th>
        <th>Content</th>
        <th>State</th>
      </tr>
    </thead>
    <tbody>{list.records.map((record) => logRow(record, list.state(record))).reverse()}</tbody>
  </table>
);

function logRow([sequence, kind, text, key, version]: LogRecord, state: string) {
  const value = run.value.value(key, version);
  return (
    <tr title={version && `version ${version}`}>
      <td>{sequence}</td>
      <td>{kind}</td>
      <td>
        {key !== undefined && <KeyButton name={key} />} {value && kind !== "prepare" ? <Chip value={value} /> : text}
      </td>
      <td class={state === "obsolete" ? "obsolete" : "at-risk"}>{state}</td>
    </tr>
  );
}

/** Tells the causes of writes, and the hints. A log has neither. */
function Changes({ name }: { name: string }) {
  const entries = run.value.all("store", "hint").filter((event) => event.node === name && event.index <= index.value);
  if (!entries.length) return null;
  return (
    <>
      <h3>Recorded writes and hints, newest first</h3>
      <table>
        <thead>
          <tr>
            <th>Time</th>
            <th>Key</th>
            <th>Value</th>
            <th>Event</th>
          </tr>
        </thead>
        <tbody>
          {entries
            .slice(-MAX_CHANGE_ROWS)
            .reverse()
            .map((event) => {
              const value = event.type === "store" && run.value.value(event.key, event.version);
              return (
                <tr>
                  <td>{seconds(event.virtual_us)}</td>
                  <td>
                    <KeyButton name={event.key} />
                  </td>
                  <td>{value ? <Chip value={value} /> : event.type === "store" && "removed"}</td>
                  <td>{event.type === "store" ? event.cause : `hint for ${event.target} ${event.what}`}</td>
                </tr>
              );
            })}
        </tbody>
      </table>
    </>
  );
}

/** Takes the place of the commands on a read-only page. */
export function NodeList() {
  return (
    <section class="details" aria-label="Nodes">
      <table>
        <thead>
          <tr>
            <th>Node</th>
            <th>State</th>
            <th>Copies</th>
            <th>Log</th>
          </tr>
        </thead>
        <tbody>
          {cluster.value.nodes.map((node) => (
            <tr>
              <td>
                <button class="link" onClick={() => (panel.value = { node: node.name })}>
                  {node.name}
                </button>
              </td>
              <td>{condition(node)}</td>
              <td>{node.figures === undefined ? "–" : number(node.figures.keys)}</td>
              <td>{node.figures ? counted(node.figures.log_bytes, "byte") : "–"}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
