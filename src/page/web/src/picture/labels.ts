// Keeps the labels on the wires from covering each other.
import { type Box, overlap } from "./layout";

/** A label that went further from its wire would seem to belong to another. */
const SHIFTS = [0, 4, 8, 12, 16, 20, 24, 28, 32, 36, 40, 44].flatMap((shift) => [shift, -shift]);

/** Moves a box up or down to the nearest place that is not `taken`, and takes that. */
export function settle(box: Box, taken: Box[]): Box {
  const places = SHIFTS.map((shift) => ({ ...box, y: box.y + shift }));
  const free = places.find((place) => !taken.some((other) => overlap(place, other))) ?? box;
  taken.push(free);
  return free;
}
