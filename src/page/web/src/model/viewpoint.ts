// Where the viewer is in time, and whether the cluster's time runs. Only `after` changes that.

/**
 * - `following`: playback follows the session. Slow motion may lag behind its present.
 * - `paused`: that slow motion stands still. The viewer has not travelled, so a command runs in the present.
 * - `rewound`: the viewer has gone to a moment on purpose, and a change there drops what follows.
 * - `replaying`: playback runs from such a moment towards the present.
 */
export type Mode = "following" | "paused" | "rewound" | "replaying";

/** The cluster's time. `held` is stopped only until the viewer is back at a present in which it can run. */
export type Clock = "stopped" | "held" | "running";

/** A place in the playback. */
export interface Place {
  step: number;
  position: number;
}

/** The input whose result the page is waiting for. */
export type Awaited =
  /** A lesson's next step. */
  | { type: "step"; title: string; number: number }
  /** The task that the student retakes. */
  | { type: "task" }
  /** A line in the past, or the button "Continue from here", which has none. */
  | { type: "continue"; hasLine: boolean; from: Mode }
  | { type: "undo" }
  /** The replay of a slider, and the key that was in focus. */
  | { type: "replay"; vnodes: number; replicas: number; key: string };

export interface Viewpoint {
  mode: Mode;
  clock: Clock;
  /** The place that the viewer has left only to look at the messages of a diagram. */
  origin?: Place & { isPresent: boolean };
  awaited?: Awaited;
}

export type Move =
  | { type: "play" }
  | { type: "pause" }
  | { type: "seek" }
  /** Goes to the present, or to the start of a step. */
  | { type: "follow" }
  /** Playback has reached its end. `canRun` is false in a lesson, and while `redo` is possible. */
  | { type: "arrive"; canRun: boolean }
  | { type: "visit"; from: Place; isAtEnd: boolean }
  | { type: "endVisit" }
  | { type: "runTime" }
  | { type: "runTimeSoon" }
  | { type: "stopTime" }
  | { type: "await"; awaited: Awaited }
  /** kvsim has answered the awaited input. It `isRefused` if it has not run. */
  | { type: "answer"; isRefused: boolean }
  /** kvsim tells if its time runs. Another tab may have changed that, and so may a lesson or `back`. */
  | { type: "report"; isRunning: boolean; canRun: boolean };

export const START: Viewpoint = { mode: "rewound", clock: "stopped" };

export const isPlaying = ({ mode }: Viewpoint) => mode === "following" || mode === "replaying";
export const hasTravelled = ({ mode }: Viewpoint) => mode === "rewound" || mode === "replaying";

const held = (clock: Clock): Clock => (clock === "running" ? "held" : clock);

export function after(view: Viewpoint, move: Move): Viewpoint {
  switch (move.type) {
    case "play":
      return { ...view, mode: hasTravelled(view) ? "replaying" : "following" };
    case "pause":
      return { ...view, mode: hasTravelled(view) ? "rewound" : "paused", clock: held(view.clock) };
    case "seek":
      return { ...view, mode: "rewound", clock: held(view.clock) };
    case "follow":
      return { ...view, mode: "following" };
    case "arrive": {
      if (!isPlaying(view)) return view;
      const resumes = view.clock === "held" && move.canRun && !view.awaited;
      return { ...view, mode: "following", clock: resumes ? "running" : view.clock };
    }
    case "visit": {
      const origin = view.origin ?? { ...move.from, isPresent: view.mode !== "rewound" || move.isAtEnd };
      return { ...after(view, { type: "seek" }), origin };
    }
    case "endVisit":
      return { ...view, origin: undefined };
    case "runTime":
      return { ...view, mode: "following", clock: "running" };
    case "runTimeSoon":
      return { ...view, clock: view.clock === "stopped" ? "held" : view.clock };
    case "stopTime":
      return { ...view, clock: "stopped" };
    case "await":
      // kvsim stops its time when it goes back.
      return {
        ...view,
        awaited: move.awaited,
        clock: move.awaited.type === "continue" ? held(view.clock) : view.clock,
      };
    case "answer": {
      const { awaited } = view;
      if (awaited?.type !== "continue") return { ...view, awaited: undefined };
      return { ...view, awaited: undefined, mode: move.isRefused ? awaited.from : "following" };
    }
    case "report":
      // A report may have been under way when the viewer left the present.
      if (move.isRunning) return view.clock === "held" ? view : { ...view, clock: "running" };
      if (view.clock !== "running") return view;
      return { ...view, clock: move.canRun ? "stopped" : "held" };
  }
}
