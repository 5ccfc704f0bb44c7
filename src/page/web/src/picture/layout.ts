// The places of the cards and of the wires between them. A unit is a sixteenth of the page's font size.
import { clamp } from "../model/numbers";
import type { Entry } from "../model/run";

export interface Point {
  x: number;
  y: number;
}
/** A cubic Bézier curve. */
export type Curve = [from: Point, Point, Point, to: Point];
type Partitions = Entry<"network">["partitions"];

/** With more nodes than this, only those in focus get a card, and the others a small bar. */
export const MAX_CARDS = 12;
export const BAR_PITCH = 25;
export const CLIENT_WIDTH = 52;
/** The height that a partition line takes. */
const BORDER = 28;
const [MIN_PITCH, FULL_PITCH] = [27, 50];
/** Longer wires need more room between their cards. */
const maxPitch = (width: number) => clamp(width / 5, 88, 150);

export const rem = (units: number) => `${units / 16}rem`;

const between = (a: Point, b: Point, t: number) => ({ x: a.x + (b.x - a.x) * t, y: a.y + (b.y - a.y) * t });

/** Returns the first `part` of a curve (de Casteljau). */
export function beginning([a, b, c, d]: Curve, part: number): Curve {
  const [ab, bc, cd] = [between(a, b, part), between(b, c, part), between(c, d, part)];
  const abc = between(ab, bc, part);
  return [a, ab, abc, between(abc, between(bc, cd, part), part)];
}
export const along = (curve: Curve, part: number) => beginning(curve, part)[3];

/** Returns the nodes in groups that are on the same side of each partition. Those on no side come last. */
function groupsOf(names: string[], partitions: Partitions): string[][] {
  const sidesOf = (name: string) =>
    partitions.map(({ sides }) => String.fromCharCode(sides.findIndex((side) => side.includes(name)))).join("");
  const groups = new Map<string, string[]>();
  for (const name of names) groups.set(sidesOf(name), [...(groups.get(sidesOf(name)) ?? []), name]);
  return [...groups.keys()].sort().map((sides) => groups.get(sides)!);
}

export class Layout {
  /** The height of the middle of each card. */
  readonly cards = new Map<string, number>();
  /** The blocks of small bars. */
  readonly blocks: { top: number; names: string[] }[] = [];
  /** The lines of the partitions. */
  readonly borders: { y: number; label: string; isCut: boolean }[] = [];
  readonly cardWidth: number;
  readonly cardHeight: number;
  /** True if a card has room for only one line. */
  readonly compact: boolean;
  readonly height: number;

  /** The layout is higher than `room` if the nodes do not fit. */
  constructor(
    names: string[],
    inFocus: string[],
    partitions: Partitions,
    readonly width: number,
    room: number,
    hasWires: boolean,
  ) {
    this.cardWidth = hasWires ? clamp(width * 0.54 - 8, 150, 300) : width;
    const hasCard = (name: string) => names.length <= MAX_CARDS || inFocus.includes(name);
    const groups = groupsOf(names, partitions).map((group, i, all) => {
      const bars = group.filter((name) => !hasCard(name));
      const sideOf = (sides: string[][], [name]: string[]) => sides.findIndex((side) => side.includes(name));
      const cuts = partitions.filter(({ sides }) => {
        const [own, above] = [group, all[i - 1] ?? group].map((group) => sideOf(sides, group));
        return own !== above && own >= 0 && above >= 0;
      });
      const rows = Math.ceil(bars.length / Math.floor(this.cardWidth / BAR_PITCH));
      const isNeutral = i > 0 && partitions.every(({ sides }) => sideOf(sides, group) < 0);
      const cut = cuts.every((cut) => cut.one_way) ? "one-way partition" : "partition";
      const label = cuts.length ? cut : isNeutral ? "these reach both sides" : "";
      return { cards: group.filter(hasCard), bars, barsHeight: rows * BAR_PITCH, label, isCut: cuts.length > 0 };
    });

    const fixed = groups.reduce((sum, { barsHeight, label }) => sum + barsHeight + (label ? BORDER : 0), 0);
    const count = names.filter(hasCard).length;
    const pitch = clamp(
      (room - fixed) / (count || 1),
      names.length > MAX_CARDS ? FULL_PITCH : MIN_PITCH,
      maxPitch(width),
    );
    this.compact = pitch < FULL_PITCH;
    this.cardHeight = this.compact ? pitch - 3 : Math.min(pitch - 5, 58);
    this.height = Math.max(room, fixed + count * pitch);

    let y = (this.height - fixed - count * pitch) / 2;
    for (const { cards, bars, barsHeight, label, isCut } of groups) {
      if (label) this.borders.push({ y: y + BORDER / 2, label, isCut });
      y += label ? BORDER : 0;
      for (const name of cards) this.cards.set(name, (y += pitch) - pitch / 2);
      if (bars.length) this.blocks.push({ top: y, names: bars });
      y += barsHeight;
    }
  }

  /** Returns the wire from one card to another. A longer one bulges more, and leaves nearer the middle of its cards. */
  wire(from: string, to: string): Curve {
    const [start, end] = [this.cards.get(from)!, this.cards.get(to)!];
    const all = [...this.cards.values()];
    const length = Math.abs(end - start) / (all.at(-1)! - all[0]);
    const offset = Math.sign(end - start) * this.cardHeight * (0.42 - 0.2 * length);
    const reach = Math.min(this.width - this.cardWidth - CLIENT_WIDTH - 10, 280, (all.at(-1)! - all[0]) * 0.7 + 20);
    const x = this.cardWidth + ((20 + (reach - 20) * length) * 4) / 3;
    const [a, b] = [start + offset, end - offset];
    return [
      { x: this.cardWidth, y: a },
      { x, y: a },
      { x, y: b },
      { x: this.cardWidth, y: b },
    ];
  }

  /** Returns the part of a wire that lies before the first partition line, or half of it if it crosses none. */
  crossing(wire: Curve): number {
    const isBeyond = (part: number) =>
      this.borders.some(({ y, isCut }) => isCut && y > wire[0].y !== y > along(wire, part).y);
    return Array.from({ length: 100 }, (_, i) => i / 100).find(isBeyond) ?? 0.5;
  }
}
