// The data of the page. Its types are generated from the Rust types.
import type { RecordingHeader } from "./events";
import type { Arcs, Dots, Moved, NoQuorum, Update as UpdateBody, Walk } from "./messages";

export type * from "./events";
export type * from "./messages";

export type Update = RecordingHeader & UpdateBody;

/** The type of a layer, by the first part of its name. src/page/layers.rs describes the names. */
export type Layers = { arcs: Arcs; dots: Dots; walk: Walk; moved: Moved; noquorum: NoQuorum };

/** `TIME.COORDINATOR.COUNTER`: three whole numbers, compared in this order. The time is in microseconds. */
export type Version = string;

/** Keys and values are escaped as at the prompt (`\\`, `\n`, `\xff`). Long ones are cut, and end in `..`. */
export type Text = string;
