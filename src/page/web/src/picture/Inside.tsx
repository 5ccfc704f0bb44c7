// The inside of a node: its cache in memory, the unsynced records in the operating system's buffer, its log on disk.
// Entries and records are tiles on one grid, so inside.css can move them from one place to the next.
import { isDown, type Node } from "../model/cluster";
import type { Entry } from "../model/run";
import { counted, isClientKey, keyLabel, number, seconds } from "../model/text";
import { classes } from "../panels/parts";
import { cluster, index, mayShow, run } from "../player";
import type { LogRecord } from "../recording";
import { inside } from "../scene";

const COLUMNS = 6;
const [MEMORY, BUFFER, DISK] = [0, 1, 2];

interface Tile {
  id: string;
  row: number;
  column: number;
  key: string;
  value: string;
  /** Says why the tile no longer counts. */
  fate?: "evicted" | "replaced" | "lost";
  /** The record from which a miss has fetched the entry. */
  source?: Tile;
}

const eventsOf = <T extends "cache" | "log">(type: T, { name }: Node) =>
  run.value.all<"cache" | "log">(type).filter((it) => it.node === name && it.index <= index.value) as Entry<T>[];

const isWrite = ([, kind, , key]: LogRecord) => key !== undefined && kind !== "prepare";

/** Returns the last writes in a node's log, followed by those that its last crash has taken. */
function logOf(node: Node) {
  const events = eventsOf("log", node);
  const unbroken = events.slice(
    Math.max(
      0,
      events.findLastIndex((event) => !event.continues),
    ),
  );
  const obsolete = new Set(unbroken.flatMap((event) => event.obsolete ?? []));
  const last = events.at(-1);
  // The next write takes the place of the lost records.
  const hasWritten = unbroken.slice(1).some(({ records }) => records.some(isWrite));
  const loss = hasWritten ? undefined : unbroken[0]?.lost;
  const tile = ([sequence, kind, text, key, version]: LogRecord, fate?: Tile["fate"]) => ({
    id: `record ${sequence} ${version}`,
    row: fate === "lost" || sequence > last!.synced ? BUFFER : DISK,
    key: key!,
    value: kind === "put" ? text : kind === "delete" ? "tombstone" : kind,
    fate,
  });
  const kept = unbroken.flatMap(({ records }) => records.filter(isWrite));
  const writes = [
    ...kept.map((record) => tile(record, obsolete.has(record[0]) ? "replaced" : undefined)),
    ...(loss?.records.filter(isWrite) ?? []).map((record) => tile(record, "lost")),
  ];
  const tiles = writes.slice(-COLUMNS).map((write, column): Tile => ({ ...write, column }));
  return { tiles, last, loss, isCut: writes.length > COLUMNS || unbroken[0]?.total > unbroken[0]?.records.length };
}

/** Returns the entries of a node's cache, the most recently used first, and says what the last read has done. */
function cacheOf(node: Node, log: Tile[]) {
  const [cache, before] = eventsOf("cache", node).reverse();
  if (!cache || isDown(node)) return { tiles: [], news: cache && "The process has ended, and its memory is gone." };

  const { newest, entries, capacity, hits, misses } = cache;
  // Under load the recording has only some of the reads.
  const isOneRead = before && hits + misses === before.hits + before.misses + 1;
  const isHit = isOneRead && hits > before.hits;
  const isFetch = isOneRead && !isHit && newest.length > 0 && !before.newest.includes(newest[0]);
  const evicted = isFetch && before.entries === capacity && entries === capacity ? before.oldest : undefined;
  const recordOf = (key: string) => log.findLast((record) => record.key === key && !record.fate);
  const tile = (key: string, column: number): Tile => ({
    id: `entry ${key}`,
    row: MEMORY,
    column,
    key,
    value: recordOf(key)?.value ?? "",
    source: isFetch && !column ? recordOf(key) : undefined,
  });
  const tiles = newest.slice(0, COLUMNS).map(tile);
  if (evicted !== undefined && capacity < COLUMNS) tiles.push({ ...tile(evicted, capacity), fate: "evicted" });

  const origin = tiles[0]?.source?.row === BUFFER ? "the buffer" : "disk";
  const eviction = evicted === undefined ? "" : `, and ${evicted} was evicted`;
  const fetched = `Miss: ${newest[0]} was read from ${origin}${eviction}.`;
  const rate = hits + misses > 0 && `${Math.round((100 * hits) / (hits + misses))}% of the reads were hits.`;
  return { cache, tiles, news: isHit ? `Hit: ${newest[0]} moved to the front.` : isFetch ? fetched : rate };
}

function usage({ entries, capacity, hits, misses }: Entry<"cache">): string {
  const reads = `${counted(hits, "hit")}, ${number(misses)} ${misses === 1 ? "miss" : "misses"}`;
  return `${number(entries)} of ${counted(capacity, "value")}${hits + misses ? `, ${reads}` : ""}`;
}

export function Inside() {
  const node = inside.value;
  if (!node) return null;
  const log = logOf(node);
  const { cache, tiles, news } = cacheOf(node, log.tiles);
  const lost = log.tiles.filter(({ fate }) => fate === "lost").length;
  const failure = log.loss?.power_loss ? "power loss" : "crash";
  // Under load, the recording has only samples of the log.
  const age = log.last && cluster.value.areClientsRunning && `at ${seconds(log.last.virtual_us)}`;
  const layers = [
    {
      name: "Memory",
      role: mayShow("recently used") ? "LRU cache, most recently used first" : "cache",
      note: cache && usage(cache),
      news,
    },
    {
      name: "Operating system's buffer",
      role: "records that are not on disk yet",
      news: lost > 0 && `The ${failure} has emptied the buffer.`,
    },
    {
      name: "Disk",
      role: "write-ahead log, oldest first",
      note: age,
      news: log.isCut && "Older records are not shown.",
    },
  ];
  const all = [...tiles, ...log.tiles];
  const slots = Array.from({ length: Math.min(COLUMNS, cache?.capacity ?? 0) }, (_, column) => column);
  return (
    <figure class="inside" aria-label={`Inside ${node.name}`} style={{ "--columns": COLUMNS }}>
      {layers.map(({ name, role, note, news }, row) => (
        <div class={classes({ layer: true, off: row === MEMORY && isDown(node) })} role="group" aria-label={name}>
          <p>
            <b>{name}</b> <span>{role}</span> <span class="usage">{note}</span>
          </p>
          <div role="img" aria-label={summary(all.filter((tile) => tile.row === row))} />
          <p class="news">{news}</p>
        </div>
      ))}
      <div class="tiles" aria-hidden="true">
        {slots.map((column) => (
          <span key={column} class="slot" style={{ "--row": MEMORY, "--column": column }} />
        ))}
        {/* A tile that changed its place in the document would jump instead of sliding. */}
        {all
          .toSorted((a, b) => a.id.localeCompare(b.id))
          .map(({ id, row, column, key, value, fate, source }) => (
            <span
              key={id}
              class={`tile row${row} ${fate ?? ""}`}
              title={`${key} ${value}`}
              style={{ "--row": row, "--column": column, "--from-row": source?.row, "--from-column": source?.column }}
            >
              {/* The values of simulated clients mean nothing. */}
              <b>{keyLabel(key)}</b>
              {!isClientKey(key) && <span>{value}</span>}
              {fate && <i>{fate}</i>}
            </span>
          ))}
      </div>
    </figure>
  );
}

const summary = (tiles: Tile[]) =>
  tiles.map(({ key, value, fate }) => [key, value, fate && `(${fate})`].filter(Boolean).join(" ")).join(", ") ||
  "empty";
