// The number of messages in each millisecond. src/cluster/record/recorder/traffic.rs writes the code and describes it.
import { countWhile } from "./numbers";
import type { Entry } from "./run";

const DIGITS = "!#$%&'()*+,-./0123456789:;=>?@ABCDEFGHIJKLMNOPQRSTUVWXYZ[]^_`abcdefghijklmnopqrstuvwxyz{|}~";
const WORD_BITS = 13;
const MAX_UNARY = 8;

/** The first millisecond of each span that has messages, and the block's messages before each and after the last. */
type Block = { starts: number[]; sums: number[] };
const decoded = new WeakMap<Entry, Block>();

/** Counts the messages of the spans that begin before the millisecond `end`. */
export function messagesBefore(traffic: Entry<"traffic">[], end: number): number {
  let sum = 0;
  for (const event of traffic) {
    if (event.from_ms >= end) break;
    if (!decoded.has(event)) decoded.set(event, decode(event));
    const { starts, sums } = decoded.get(event)!;
    sum += sums[starts.at(-1)! < end ? starts.length : countWhile(starts, (start) => start < end)];
  }
  return sum;
}

function decode({ from_ms, ms, spans, code }: Entry<"traffic">): Block {
  let [read, word, left] = [0, 0, 0];
  const bit = () => {
    if (!left) [word, left] = [DIGITS.indexOf(code[read++]) * 91 + DIGITS.indexOf(code[read++]), WORD_BITS];
    return (word >> --left) & 1;
  };
  const append = (value: number, bits: number): number => (bits ? append(2 * value + bit(), bits - 1) : value);
  const zeros = (limit: number): number => (limit && !bit() ? 1 + zeros(limit - 1) : 0);
  const gamma = () => append(1, zeros(64));

  const block: Block = { starts: [], sums: [0] };
  for (let span = 0, mean = 0, spread = 0; span < spans;) {
    const high = zeros(MAX_UNARY);
    const difference = append(high < MAX_UNARY ? high : high + gamma() - 1, 31 - Math.clz32((spread / 16) | 1));
    const change = difference % 2 ? -(difference + 1) / 2 : difference / 2;
    const count = Math.floor(mean / 16) + change;
    mean += change;
    spread += difference - Math.floor(spread / 16);
    if (count) {
      block.starts.push(from_ms + span * ms);
      block.sums.push(block.sums.at(-1)! + count);
    }
    span += count ? 1 : gamma();
  }
  return block;
}
