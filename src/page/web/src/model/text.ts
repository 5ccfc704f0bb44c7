// Numbers, keys and values as text.
import type { Text, Version } from "../recording";

export const number = new Intl.NumberFormat("en-US").format;
export const counted = (count: number, noun: string) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
export const copies = (count: number) => `${number(count)} ${count === 1 ? "copy" : "copies"}`;
export const seconds = (us: number, decimals = 6) => `${(us / 1e6).toFixed(decimals)} s`;
export const timestamp = (version: Version) => seconds(parseInt(version));
export const shortTimestamp = (version: Version) => `${(parseInt(version) / 1e6).toFixed(3)}\u00a0s`;

const WIDE = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}\p{Extended_Pictographic}]/u;
const RIGHT_TO_LEFT = /[\p{sc=Arabic}\p{sc=Hebrew}]/u;

/** Cuts a text to some columns, of which a CJK character takes two. */
export function cut(text: string, columns: number): string {
  let width = 0;
  const widths = [...text].map((letter) => (width += WIDE.test(letter) ? 2 : 1));
  return width > columns ? `${[...text].filter((_, i) => widths[i] < columns).join("")}…` : text;
}

/** Fits a key or a value into a sentence. Its direction of writing does not spread to its neighbours. */
export const shorten = (text: string, columns: number) =>
  RIGHT_TO_LEFT.test(text) ? `\u2068${cut(text, columns)}\u2069` : cut(text, columns);

const CLIENT_PREFIX = "kvsim:client:";
const CLIENT_KEY = new RegExp(`^${CLIENT_PREFIX}`);
export const isClientKey = (key: string) => CLIENT_KEY.test(key);
/** Reverses `keyLabel`. */
export const clientKey = (label: string) => label.replace("key ", CLIENT_PREFIX);

/** Like `shorten`. The keys of simulated clients differ only after their prefix, so it is omitted. */
export const keyLabel = (key: string, columns = Infinity) => shorten(key.replace(CLIENT_KEY, "key "), columns);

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
