// A run of simulated clients in figures: its goodput over time, and its longest queues.
import type { Entry, Run } from "./run";

/** Requests per second in the span that ends `us` after the start of the clients. */
export interface Rates {
  us: number;
  ok: number;
  failed: number;
  /** The requests and their retries, if the nodes have a capacity. */
  arrived: number;
}

const MAX_POINTS = 40;
/** With fewer requests in a span, chance would shake the curve. */
const MIN_REQUESTS = 30;
const MIN_POINTS = 5;

export class Load {
  /** Missing while the clients still run at the end of the recording. */
  readonly end?: Entry<"clients">;
  readonly duration: number;
  readonly curve: Rates[];
  readonly queues: Entry<"queues">[];
  /** Faults, their ends, ring changes, and the time from which the clients only wait for their last answers. */
  readonly marks: Pick<Entry<"mark">, "kind" | "text" | "virtual_us" | "index">[];

  constructor(
    run: Run,
    readonly start: Entry<"clients">,
  ) {
    this.end = run.all("clients").find(({ index }) => index > start.index);
    this.duration = (this.end ?? run.recording).virtual_us - start.virtual_us;
    const isInside = ({ index }: Entry) => index > start.index && index < (this.end?.index ?? Infinity);
    this.queues = run.all("queues").filter(isInside);
    this.marks = run.all("mark").filter((mark) => isInside(mark) && ["fault", "heal", "ring"].includes(mark.kind));

    const counts = run.all("counts");
    const total = ratesBetween(counts, start.virtual_us, start.virtual_us + this.duration);
    const requests = ((total.ok + total.failed) * this.duration) / 1e6;
    const points = this.duration && Math.min(MAX_POINTS, Math.max(MIN_POINTS, Math.floor(requests / MIN_REQUESTS)));
    this.curve = Array.from({ length: points }, (_, i) => {
      const [from, to] = [i, i + 1].map((nth) => (nth / points) * this.duration);
      return { us: to, ...ratesBetween(counts, start.virtual_us + from, start.virtual_us + to) };
    });

    // The last answers trickle in, and that would look like a collapse.
    const { until_us = Infinity, index } = start;
    if (start.virtual_us + this.duration - until_us > this.duration / points / 2)
      this.marks.push({ kind: "heal", text: "no new requests", virtual_us: until_us, index });
  }

  /** Returns the longest queue of each node up to the event `index`. */
  peaks(index = Infinity): Map<string, number> {
    const peaks = new Map<string, number>();
    for (const { lengths } of this.queues.filter((event) => event.index <= index))
      for (const [node, length] of Object.entries(lengths)) peaks.set(node, Math.max(length, peaks.get(node) ?? 0));
    return peaks;
  }
}

/** Returns the operations per second in a span of virtual time. A count that overlaps it adds its share. */
export function ratesBetween(counts: Entry<"counts">[], from: number, to: number) {
  let [ok, failed, arrived] = [0, 0, 0];
  for (const count of counts) {
    const overlap = Math.min(to, count.virtual_us) - Math.max(from, count.virtual_us - count.ms * 1000);
    if (overlap <= 0) continue;
    const weight = ((overlap / count.ms) * 1000) / (to - from);
    ok += count.ok * weight;
    failed += (count.failed + (count.indeterminate ?? 0)) * weight;
    arrived += (count.arrived ?? 0) * weight;
  }
  return { ok, failed, arrived };
}
