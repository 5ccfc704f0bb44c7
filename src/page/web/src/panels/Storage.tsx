// The cache and the write-ahead log of a node.
import { isDown, type Node } from "../model/cluster";
import { counted, number, seconds, shorten } from "../model/text";
import { index, run } from "../player";
import type { LogLoss, LogRecord } from "../recording";
import { Chip, KeyButton } from "./parts";

/** The recorder keeps track of which of so many records are obsolete. */
const MAX_LOG_ROWS = 20;

export function Cache({ node }: { node: Node }) {
  const cache = run.value.all("cache").findLast((event) => event.node === node.name && event.index <= index.value);
  if (!cache) return null;
  if (isDown(node)) return <h3>Cache: lost with the process</h3>;
  const { entries, capacity, hits, misses, newest, oldest } = cache;
  const name = `Cache at ${seconds(cache.virtual_us)}`;
  if (capacity > 0 && entries + hits + misses === 0) return <h3>{name}: empty until a value is read</h3>;
  const between = entries - newest.length - 1;
  return (
    <>
      <h3>
        {name}: {number(entries)} of {counted(capacity, "value")}, {counted(hits, "hit")}, {number(misses)}{" "}
        {misses === 1 ? "miss" : "misses"}
      </h3>
      {hits + misses > 0 && (
        <p class="hit-rate" style={{ "--fill": hits / (hits + misses) }}>
          Hit rate <b>{((100 * hits) / (hits + misses)).toFixed(1)}%</b>
        </p>
      )}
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

const isWrite = ([, kind, , key]: LogRecord) => key !== undefined && kind !== "prepare";

/** Like the `log` command, it lists internal records only with `all`. */
export function Log({ name, all, rows = MAX_LOG_ROWS }: { name: string; all?: boolean; rows?: number }) {
  const events = run.value.all("log").filter((event) => event.node === name && event.index <= index.value);
  const last = events.at(-1);
  if (!last) return null;
  const unbroken = events.slice(events.findLastIndex((event) => !event.continues));
  const records = unbroken
    .flatMap((event) => event.records)
    .slice(-MAX_LOG_ROWS)
    .filter((record) => all || isWrite(record))
    .slice(-rows);
  const obsolete = new Set(unbroken.flatMap((event) => event.obsolete ?? []));
  const state = ([sequence]: LogRecord) =>
    [obsolete.has(sequence) && "obsolete", sequence > last.synced && "not synced"].filter(Boolean).join(", ");
  const loss = events.findLast((event) => event.lost)?.lost;
  // A kill takes only records that were not written yet, and most of these are the node's own notes.
  const isNews =
    loss && (loss.power_loss || loss.count > loss.records.length || loss.records.some((record) => record[3]));
  return (
    <>
      {isNews && <Loss loss={loss} />}
      <h3>
        Log at {seconds(last.virtual_us)}: {all && records.length < last.total && `last ${records.length} of `}
        {counted(last.total, "record")}, synced through {last.synced}
        {!all && "; recent writes only"}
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
        <th>No.</th>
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
        {key !== undefined && <KeyButton name={key} />}{" "}
        {value && kind !== "prepare" ? <Chip value={value} /> : key === undefined ? text : shorten(text, 16)}
      </td>
      <td class={state === "obsolete" ? "obsolete" : state ? "at-risk" : ""}>{state || "synced"}</td>
    </tr>
  );
}
