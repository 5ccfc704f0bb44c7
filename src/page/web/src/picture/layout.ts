// The places on the stage: nodes on a circle, clients in the corners around it, and the wires between them.
// A unit is a sixteenth of the page's font size.
import { clamp } from "../model/numbers";
import type { Entry } from "../model/run";

export interface Point {
  x: number;
  y: number;
}
interface Size {
  width: number;
  height: number;
}
/** A rectangle around its centre. */
export interface Box extends Point, Size {}
interface Circle {
  centre: Point;
  radius: Point;
}
/** A card has a node's name and figures, a tile only its number and its value, and a dot only its number. */
export type Shape = "card" | "tile" | "dot";
export interface Place extends Box {
  shape: Shape;
  /** The factor for its font. */
  scale: number;
}
/** A line through equally spaced points. */
export type Wire = Point[];
type Partitions = Entry<"network">["partitions"];

export interface Content {
  names: string[];
  /** The nodes that keep a tile when there is room only for dots. */
  inFocus: string[];
  partitions: Partitions;
  /** The lines of text on a card. */
  lines: number;
  /** True if a tile has a line of small text below its value. */
  hasTileNotes: boolean;
  hasClients: boolean;
}

const CLIENT = { width: 124, height: 56 };
const CLIENT_WIRE = 60;
const TILE = { width: 54, height: 46 };
const NOTED_TILE = { width: 76, height: 70 };
const card = (lines: number) => ({ width: 150, height: 16 + 21 * lines });
/** The sizes of a node, largest first. A large one must leave a wide `gap` to its neighbours, for their messages. */
const SIZES: { shape: "card" | "tile"; scale: number; gap: number }[] = [
  { shape: "card", scale: 1.2, gap: 130 },
  { shape: "card", scale: 1, gap: 56 },
  { shape: "card", scale: 0.9, gap: 32 },
  { shape: "card", scale: 0.85, gap: 16 },
  { shape: "tile", scale: 1.2, gap: 16 },
  { shape: "tile", scale: 1, gap: 8 },
  { shape: "tile", scale: 0.85, gap: 2 },
];
const MAX_DOT = 24;
/** Room for the labels and the button that stand out of a node, and for a wire's tip. */
const MARGIN = 11;
/** The most that the circle is stretched to fill the stage. */
const MAX_STRETCH = { x: 1.5, y: 1.2 };
/** The bands that the circle may leave free for the clients. */
const BANDS = Array.from({ length: 25 }, (_, i) => 8 * i).flatMap((band) => [
  { x: band, y: 0 },
  { x: 0, y: band },
]);
const LANE = 6;
const WIRE_POINTS = 80;
/** How far the wire between nodes that nearly touch may bend. At 1, its control point is the centre. */
const FURTHER_BENDS = [0.8, 1.2, 1.6];
const TURN = 2 * Math.PI;

export const rem = (units: number) => `${units / 16}rem`;

const between = (a: Point, b: Point, t: number) => ({ x: a.x + (b.x - a.x) * t, y: a.y + (b.y - a.y) * t });
const distance = (a: Point, b: Point) => Math.hypot(a.x - b.x, a.y - b.y);
const gapBetween = (a: Box, b: Box) =>
  Math.hypot(
    Math.max(0, Math.abs(a.x - b.x) - (a.width + b.width) / 2),
    Math.max(0, Math.abs(a.y - b.y) - (a.height + b.height) / 2),
  );
export const overlap = (a: Box, b: Box, gap = 0) =>
  Math.abs(a.x - b.x) < (a.width + b.width) / 2 + gap && Math.abs(a.y - b.y) < (a.height + b.height) / 2 + gap;

/** Returns the point after a `part` of a wire. */
export function along(wire: Wire, part: number): Point {
  const at = part * (wire.length - 1);
  return between(wire[Math.floor(at)], wire[Math.ceil(at)], at % 1);
}

export const beginning = (wire: Wire, part: number): Wire => [
  ...wire.slice(0, Math.ceil(part * (wire.length - 1))),
  along(wire, part),
];

/** Returns the direction at the end of a wire, in degrees. */
export function heading(wire: Wire): number {
  const [from, to] = [wire.at(-2) ?? wire[0], wire.at(-1)!];
  return (Math.atan2(to.y - from.y, to.x - from.x) / TURN) * 360;
}

/** Moves a wire to its right, so that the two directions lie side by side. */
export function keepRight(wire: Wire): Wire {
  const angle = (heading([wire[0], wire.at(-1)!]) / 360) * TURN;
  return wire.map(({ x, y }) => ({ x: x - LANE * Math.sin(angle), y: y + LANE * Math.cos(angle) }));
}

/** Returns the side that a node is on in each partition, or -1. */
const sidesOf = (name: string, partitions: Partitions) =>
  partitions.map(({ sides }) => sides.findIndex((side) => side.includes(name)));

/** Puts the nodes of each side next to each other. If they are already, none moves. */
function seated(names: string[], groupOf: (name: string) => string): string[] {
  const groups = [...new Set(names.map(groupOf))];
  const borders = names.filter((name, i) => groupOf(name) !== groupOf(names.at(i - 1)!));
  return borders.length <= groups.length ? names : groups.flatMap((it) => names.filter((name) => groupOf(name) === it));
}

export class Layout {
  readonly nodes = new Map<string, Place>();
  /** The places for clients. */
  readonly corners: Box[];
  /** The lines that part the sides of the partitions. Nodes on no side lie behind an open one. */
  readonly borders: { wire: Wire; isCut: boolean }[];
  private readonly hasClients: boolean;
  private circle: Circle = { centre: { x: 0, y: 0 }, radius: { x: 0, y: 0 } };

  constructor(
    { names, inFocus, partitions, lines, hasTileNotes, hasClients }: Content,
    readonly width: number,
    readonly height: number,
  ) {
    this.hasClients = hasClients;
    const groups = new Map(names.map((name) => [name, sidesOf(name, partitions)]));
    const seats = seated(names, (name) => groups.get(name)!.join());

    const turns = this.placeNodes(seats, inFocus, { card: card(lines), tile: hasTileNotes ? NOTED_TILE : TILE });
    this.corners = this.placeClients();

    const gaps = seats.flatMap((name, i) => {
      const [own, before] = [name, seats.at(i - 1)!].map((name) => groups.get(name)!);
      const turn = (turns[i] + (i ? turns[i - 1] : turns.at(-1)! - 1)) / 2;
      const isCut = own.some((side, nth) => side !== before[nth] && side >= 0 && before[nth] >= 0);
      return own.join() === before.join() ? [] : { end: pointOn(this.circle, turn, 1.2), isCut };
    });
    // The borders meet nearer to a small side, so that the wires of the large one do not cross them.
    const mean = (axis: "x" | "y") => gaps.reduce((sum, { end }) => sum + end[axis] / gaps.length, 0);
    const apex = between(this.circle.centre, { x: mean("x"), y: mean("y") }, 0.32);
    this.borders = gaps.map(({ end, isCut }) => ({ wire: [apex, end], isCut }));
  }

  /** Returns the wire between two nodes. That of close neighbours bends inwards, so that it has some length. */
  wire(from: string, to: string): Wire {
    const [a, b] = [this.nodes.get(from)!, this.nodes.get(to)!];
    const closeness = clamp(1 - distance(a, b) / (this.circle.radius.x + this.circle.radius.y) / 0.6);
    const bends = [0.6 * closeness, ...FURTHER_BENDS];
    return connect(
      a,
      b,
      bends.map((bend) => between(between(a, b, 0.5), this.circle.centre, bend)),
    );
  }

  /** Returns the wire from a client to a node. */
  clientWire(client: Box, name: string): Wire {
    const node = this.nodes.get(name)!;
    return connect(client, node, [between(client, node, 0.5)]);
  }

  /** Returns the corner nearest to a node, among those that are not `taken`. */
  cornerOf(name: string, taken: Box[] = []): Box {
    const node = this.nodes.get(name)!;
    // Rounding lets the first of two equally near corners win.
    const away = (corner: Box) => Math.round(distance(corner, node)) + (taken.includes(corner) ? 1e6 : 0);
    return this.corners.toSorted((a, b) => away(a) - away(b))[0];
  }

  /** Returns the part of a wire that lies before the first border, or half of it if it crosses none. */
  crossing(wire: Wire): number {
    const sectorOf = (point: Point) =>
      this.borders.filter(({ wire }) => heading(wire) < heading([wire[0], point])).length % this.borders.length;
    const beyond = wire.findIndex((point) => sectorOf(point) !== sectorOf(wire[0]));
    return this.borders.length && beyond > 0 ? (beyond - 0.5) / (wire.length - 1) : 0.5;
  }

  /** Gives the nodes the largest shape for which there is room. Returns their angles. */
  private placeNodes(seats: string[], inFocus: string[], sizes: { card: Size; tile: Size }): number[] {
    // Two nodes face each other from left and right. Of more, the first is at the top.
    const even = seats.map((_, i) => i / seats.length - (seats.length === 2 ? 0.25 : 0));
    for (const { shape, scale, gap } of SIZES) {
      const { width, height } = sizes[shape];
      const size = { width: width * scale, height: height * scale };
      this.fitCircle(even, size);
      const places = even.map((turn) => ({ ...pointOn(this.circle, turn), ...size, shape, scale }));
      const isCrowded = (place: Box, i: number) => places.length > 1 && gapBetween(place, places.at(i - 1)!) < gap;
      if (places.some(isCrowded) || size.height + MARGIN > this.height) continue;
      seats.forEach((name, i) => this.nodes.set(name, places[i]));
      return even;
    }
    return this.placeDots(seats, inFocus);
  }

  /** Places many nodes as dots, in up to three rows. Those in focus get a tile, and more of the circle. */
  private placeDots(seats: string[], inFocus: string[]): number[] {
    this.fitCircle(
      Array.from({ length: 16 }, (_, i) => i / 16),
      TILE,
    );
    const length = TURN * Math.min(this.circle.radius.x, this.circle.radius.y);
    const tileLength = TILE.width + MARGIN;
    const tiles = [...new Set(inFocus)].filter((name) => seats.includes(name)).slice(0, length / tileLength / 2);
    const pitch = (length - tiles.length * tileLength) / (seats.length - tiles.length || 1);
    const rows = clamp(Math.ceil(MAX_DOT / pitch / 1.3), 1, 3);
    const size = Math.min(MAX_DOT, pitch * rows - 1);

    let covered = 0;
    return seats.map((name, i) => {
      const share = (tiles.includes(name) ? tileLength : pitch) / length;
      const turn = (covered += share) - share / 2;
      const outwards = (((i % rows) - (rows - 1) / 2) * size * TURN) / length;
      const place: Place = tiles.includes(name)
        ? { ...pointOn(this.circle, turn), ...TILE, shape: "tile", scale: 1 }
        : {
            ...pointOn(this.circle, turn, 1 + outwards),
            width: size,
            height: size,
            shape: "dot",
            scale: size / MAX_DOT,
          };
      this.nodes.set(name, place);
      return turn;
    });
  }

  /** Chooses the largest circle on which nodes of this `size` keep their distance from the clients' corners. */
  private fitCircle(turns: number[], size: Size) {
    if (turns.length === 1) {
      // The only node leaves room for a client beside it.
      const x = Math.max(this.width / 2, this.hasClients ? CLIENT.width + CLIENT_WIRE + size.width / 2 : 0);
      this.circle = { centre: { x, y: this.height / 2 }, radius: { x: 0, y: 0 } };
      return;
    }
    const corners = this.hasClients ? this.cornersAt(Infinity, Infinity) : [];
    const gap = Math.min(CLIENT_WIRE, this.width / 14);
    const isClear = (circle: Circle) =>
      turns.every((turn) =>
        corners.every((corner) => gapBetween({ ...pointOn(circle, turn), ...size }, corner) >= gap),
      );
    const area = ({ radius }: Circle) => radius.x * radius.y;
    const circles = BANDS.map((band) => this.circleWithin(band, turns, size)).sort((a, b) => area(b) - area(a));
    this.circle = circles.find(isClear) ?? circles.at(-1)!;
  }

  /** Returns the largest circle whose nodes stay out of a `band` along the edges, and are centred on the stage. */
  private circleWithin(band: Point, turns: number[], size: Size): Circle {
    const xs = turns.map((turn) => Math.sin(turn * TURN));
    const ys = turns.map((turn) => -Math.cos(turn * TURN));
    const span = (all: number[]) => Math.max(1e-3, Math.max(...all) - Math.min(...all));
    const x = Math.max(1, this.width - size.width - 2 * (band.x + MARGIN)) / span(xs);
    const y = Math.max(1, this.height - size.height - 2 * (band.y + MARGIN)) / span(ys);
    const radius = { x: Math.min(x, y * MAX_STRETCH.x), y: Math.min(y, x * MAX_STRETCH.y) };
    const middle = (Math.max(...ys) + Math.min(...ys)) / 2;
    return { centre: { x: this.width / 2, y: this.height / 2 - middle * radius.y }, radius };
  }

  /** Returns the corners of the stage, but no further from the nodes than a wire needs. */
  private placeClients(): Box[] {
    const places = [...this.nodes.values()];
    const reach = (axis: "x" | "y", size: "width" | "height") => {
      const outermost = Math.max(0, ...places.map((place) => Math.abs(place[axis] - this[size] / 2) + place[size] / 2));
      return outermost + CLIENT[size] / 2 + 1.5 * CLIENT_WIRE;
    };
    const corners = this.cornersAt(reach("x", "width"), reach("y", "height"));
    return places.length === 1 ? [{ ...corners[0], y: this.circle.centre.y }] : corners;
  }

  /** Returns four places for clients, at these distances from the middle of the stage or else at its edges. */
  private cornersAt(across: number, down: number): Box[] {
    const sides = (size: "width" | "height", distance: number) =>
      [-1, 1].map((sign) => this[size] / 2 + sign * Math.min(distance, (this[size] - CLIENT[size]) / 2 - 1));
    return sides("height", down).flatMap((y) => sides("width", across).map((x) => ({ x, y, ...CLIENT })));
  }
}

const pointOn = ({ centre, radius }: Circle, turn: number, stretch = 1): Point => ({
  x: centre.x + stretch * radius.x * Math.sin(turn * TURN),
  y: centre.y - stretch * radius.y * Math.cos(turn * TURN),
});

/** Returns the part of a curve that lies between two boxes. It has the first of `controls` that leaves such a part. */
function connect(from: Box, to: Box, controls: Point[]): Wire {
  // The labels on the upper and the lower edge of a node stand out of it.
  const withLabels = (box: Box) => ({ ...box, width: 0.7 * box.width, height: box.height + 2 * MARGIN });
  const boxes = [from, to].flatMap((box) => ("shape" in box && box.shape !== "dot" ? [box, withLabels(box)] : box));
  const isFree = (point: Point) => !boxes.some((box) => overlap(box, { ...point, width: 0, height: 0 }, 2));
  for (const control of controls) {
    const free = bezier(from, control, to).filter(isFree);
    if (free.length > 1) return free;
  }
  return bezier(from, controls[0], to);
}

const bezier = (from: Point, control: Point, to: Point): Wire =>
  Array.from({ length: WIRE_POINTS + 1 }, (_, i) => {
    const t = i / WIRE_POINTS;
    return between(between(from, control, t), between(control, to, t), t);
  });
