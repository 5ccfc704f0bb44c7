// The data of the page. src/sim/api/recording.rs writes it; `kvsim guide page` describes it.
import type { PlotImage, RecordedEvent } from "./events";

export type * from "./events";

/** The JSON in `<script id="data">`. */
export type PageData =
  /** A saved file. It has one recording for each chapter, and the layers that they need. */
  | { mode: "saved"; recordings: Recording[]; layers: Record<string, Layers[keyof Layers] | undefined> }
  /** `kvsim ui`: updates arrive from `updates`, and commands can be sent. `opening` begins a new session. */
  | { mode: "live"; lessons: string[]; opening: string }
  /** `kvsim node`: each update is the whole present state. Nothing can be sent. */
  | { mode: "watch" }
  /** The saved answer of `kvsim compare` or its like. src/page.rs writes it. */
  | ({ mode: "findings" } & FindingsPage);

export interface FindingsPage {
  /** It begins with `kvsim`, or with `kvsim>` if it was typed at the prompt. */
  command: string;
  headline: string;
  tables: PageTable[];
  plots: PlotImage[];
  remarks: string[];
}

export interface PageTable {
  title: string;
  /** The number of columns that name a row. */
  key_columns: number;
  columns: { heading: string; has_words: boolean; cells: string[] }[];
}

export interface Recording {
  title: string;
  /** Missing for real nodes. */
  seed?: string;
  /** The time of its end. */
  virtual_us: number;
  /** The number of stale, failed, lost and explained operations whose messages were not kept. */
  only_counted?: number;
  /** In the order in which they happened. Many can have the same time. */
  events: Event[];
}

/** A server-sent event: the first `keep` events stay, and `events` replaces the rest. */
export interface Update extends Recording, Controls {
  keep: number;
  /** Virtual seconds for each real second; 0 while time stands still. */
  speed?: number;
}

export interface Controls {
  /** The thing that an open lesson waits for. It is the last event of that type. */
  lesson?: "question" | "exercise" | "end";
  /** The words of each command that an open exercise allows. A word in capitals stands for any word. */
  allowed?: string[][];
  settings?: Settings;
  /** True in a data directory. */
  keeps_data?: boolean;
  /** The result of the last input that was no command. */
  notice?: string;
  can_undo?: boolean;
  can_go_back?: boolean;
}

/** The values of the sliders. `read` and `write` are numbers of replicas. */
export interface Settings {
  vnodes: number;
  replicas: number;
  read: number;
  write: number;
}

/** The drawings of the ring, as elements of SVG. src/page/layers.rs makes them, and describes their names. */
export interface Layers {
  arcs: { svg: string; shares: [node: string, percent: string][] };
  dots: { svg: string };
  walk: { svg: string; hash: string; replicas: [node: string, hue: number][] };
  moved: { panels: Placement[] };
}

/** A join or a removal under one placement. */
export interface Placement {
  title: string;
  subtitle: string;
  reason: string;
  strip: string;
  strip_size: [number, number];
  dial: string;
  flow: string;
  flow_size: [number, number];
}

/** The ring as it would be with other settings. */
export interface Preview {
  settings: Settings;
  arcs: Layers["arcs"];
  dots: string;
  walk: Layers["walk"] | null;
  copies: [node: string, copies: number][];
}

/** `TIME.COORDINATOR.COUNTER`: three whole numbers, compared in this order. The time is in microseconds. */
export type Version = string;

/** Keys and values are escaped as at the prompt (`\\`, `\n`, `\xff`). Long ones are cut, and end in `..`. */
export type Text = string;

export type Event = { virtual_us: number } & RecordedEvent;
