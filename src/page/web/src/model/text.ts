// Numbers, keys and values as text.
import type { Text, Version } from "../recording";

export const number = new Intl.NumberFormat("en-US").format;
export const counted = (count: number, noun: string) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
export const copies = (count: number) => `${number(count)} ${count === 1 ? "copy" : "copies"}`;
export const seconds = (us: number) => `${(us / 1e6).toFixed(6)} s`;
export const timestamp = (version: Version) => seconds(parseInt(version));
export const shortTimestamp = (version: Version) => `${(parseInt(version) / 1e6).toFixed(3)}\u00a0s`;
export const shorten = (text: string, length: number) =>
  text.length > length ? `${[...text].slice(0, length - 1).join("")}…` : text;

/** Returns the number at the end of a node's name, or its first letters, as on its beads. */
export const initials = (name: string) => /\d{1,3}$/.exec(name)?.[0] ?? name.slice(0, 2);

/** Puts node2 before node10. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/** Returns a key or a value as one word of a command. */
export const quoted = (text: Text) =>
  /^[^-#\s"';\\][^\s"';\\]*$/.test(text) ? text : `"${text.replaceAll('"', '\\"')}"`;

/** Lists names as in a sentence. A long list ends with the number of the others. */
export function listed(names: string[]): string {
  const shown = names.length > 7 ? [...names.slice(0, 3), `${number(names.length - 3)} others`] : names;
  return new Intl.ListFormat("en-GB").format(shown);
}
