// Generated from the Rust types by `KVSIM_BLESS=1 cargo test page_types`.
import type { PlotImage, Recording, TimedEvent, TrafficSecond } from "./events";

export type Arcs = { svg: string, shares: Array<[string, string]> };

export type Column = { heading: string, has_words: boolean, cells: Array<string> };

export type Completion = { word: string, candidates: Array<string>, hint: string | null };

export type Dots = { svg: string };

export type ErrorReply = { command?: null, ok: boolean, code: string | null, message: string, problem: string, unchanged: boolean, hint: string | null, indeterminate: boolean };

export type FileLesson = { title: string, is_open: boolean, handout?: Handout };

export type FindingsPage = { command: string, headline: string, columns: Array<Column>, plots: Array<PlotImage>, remarks: Array<string> };

export type Handout = { file?: string, problem?: string, answers: string, download: string, tasks: Array<TaskStatus>, first_task: number };

export type InputOutcome = "present" | "past" | "refused";

export type Layer = Arcs | Dots | Walk | Moved | NoQuorum;

export type ListedLesson = { title: string, group: string };

export type Moved = { panels: Array<Panel> };

export type NoQuorum = { svg: string, count: number, keys: number, is_sample: boolean };

export type OtherRing = { vnodes: number, replicas: number, key?: string };

export type PageData = { "mode": "saved", recordings: Array<Recording>, layers: { [key in string]: Layer } }
  | { "mode": "live", lessons: Array<ListedLesson>, opening: string, stops: { [key in string]: Array<string> } }
  | { "mode": "watch" }
  | { "mode": "findings" } & FindingsPage;

export type Panel = { title: string, subtitle: string, reason: string, strip: string, strip_size: [number, number], dial: string, flow: string, flow_size: [number, number] };

export type PastMoment = { commands: number, virtual_us: number, line?: string, is_gesture: boolean, is_fault: boolean };

export type Preview = { settings: RingSettings, arcs: Arcs, dots: string, walk: Walk | null, copies: Array<[string, number]> };

export type RingSettings = { vnodes: number, replicas: number, read: number, write: number };

export type SeenStep = { title: string, step: number };

export type TaskStatus = { text: string, status: string, is_done: boolean, choice?: number };

export type Update = { keep: number, events: Array<TimedEvent>, speed: number, lesson?: 'question' | 'exercise' | 'solved' | 'end', lesson_number?: number, steps_ahead: number, allowed?: Array<Array<string>>, goals: Array<[string, boolean]>, seen_step?: number, has_next_lesson: boolean, file_lesson?: FileLesson, solved: Array<number>, settings?: RingSettings, data_dir?: string, free_key: string, question?: string, notice?: string, can_undo: boolean, can_redo: boolean, can_go_back: boolean, can_strike_last: boolean, inputs: number, outcome: InputOutcome, client_rate?: number, traffic: Array<TrafficSecond>, traffic_caveats: Array<string>, client_error?: string };

export type Walk = { svg: string, hash: string, replicas: Array<[string, number]>, skipped: Array<string> };
