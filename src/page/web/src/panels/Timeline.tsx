import { computed } from "@preact/signals";
import { useRef } from "preact/hooks";
import { gone } from "../connection";
import { MARKS } from "../model/describe";
import type { Entry } from "../model/run";
import { seconds } from "../model/text";
import {
  atEnd,
  commands,
  currentStep,
  data,
  isTimeRunning,
  marks,
  move,
  moving,
  pace,
  position,
  pulse,
  rate,
  RATES,
  run,
  seek,
  seekEvent,
  step,
  toEnd,
} from "../player";
import { confirm, continueHere, controls, past, togglePlay, undo } from "../server";
import { chapter, chapters, openChapter, showsMore } from "../view";
import { classes, IconButton, MarkSymbol, Prose, useSize } from "./parts";
import { Plot, PlotCaption } from "./Plot";
import { Sliders } from "./Sliders";

const SLIDER_STEPS = 10_000;
const MARK_PIXELS = 24;

const fraction = (position: number) => position / (pace.value.end || 1);
/** Running time would make the last digits a blur, and slow motion needs them. */
const time = computed(() => {
  if (isTimeRunning.value && atEnd.value)
    return seconds(pulse.value?.virtual_us ?? pace.value.timeAt(position.value), rate.value < 1 ? 2 : 1);
  return seconds(pace.value.timeAt(position.value), atEnd.value ? 3 : 4);
});
/** A campaign has clients, but no commands. */
const hasClients = computed(() =>
  commands.value.length
    ? commands.value.some(({ text }) => /^clients\b/i.test(text))
    : run.value.all("start").length > 0,
);

export function Timeline() {
  const isSandbox = data.mode === "live" && !currentStep.value;
  const hasPlot = !isSandbox && (hasClients.value || !!run.value.recording.only_counted);
  const play = isSandbox && atEnd.value ? "Let time run" : "Play";
  // A viewer who has gone back needs the way to return.
  const isWhole = !isSandbox || showsMore.value || !!past.value;
  return (
    <section class={classes({ timeline: true, brief: !isWhole })} aria-label="Time">
      {hasPlot && <PlotCaption />}
      <div class="transport">
        <IconButton icon={moving.value ? "pause" : "play"} label={moving.value ? "Pause" : play} onClick={togglePlay} />
        {isWhole && <IconButton icon="back" label="Step back" onClick={() => step(-1)} />}
        {isWhole && <IconButton icon="step" label="Step" onClick={() => step(1)} />}
      </div>
      {isWhole && (
        <div class="track">
          {hasPlot && <Plot />}
          <Marks />
          <Slider />
        </div>
      )}
      <p class="clock" title="Virtual time">
        <b>{time}</b>
      </p>
      {isWhole ? <Speed /> : <Sliders isBrief />}
      {isWhole && <Onwards />}
      {isSandbox && (
        <button class="link more" aria-expanded={showsMore.value} onClick={() => (showsMore.value = !showsMore.value)}>
          {showsMore.value ? "Less" : "More"}
        </button>
      )}
    </section>
  );
}

const Speed = () => (
  <select
    aria-label="Speed"
    title="Speed"
    value={rate.value}
    onChange={(event) => (rate.value = Number(event.currentTarget.value))}
  >
    {RATES.map((rate) => (
      <option value={rate}>{rate}×</option>
    ))}
  </select>
);

/** The button keeps its room while it is of no use, so that the slider does not move under the mouse. */
function Onwards() {
  const nextChapter = () => {
    openChapter(chapter.value + 1);
    move({ type: "play" });
  };
  if (data.mode === "live")
    return (
      <button
        class="primary"
        aria-disabled={!past.value || gone.value}
        title="Drop everything after this moment"
        onClick={() => continueHere()}
      >
        Continue from here
      </button>
    );
  return !currentStep.value && chapter.value + 1 < chapters.length ? (
    <button class="primary" onClick={nextChapter}>
      Next chapter
    </button>
  ) : null;
}

/** Warns of a change of the past, and says what became of the session after one. */
export function Notice() {
  const { notice, question, can_undo } = controls.value;
  return (
    <div role="status">
      {past.value && (
        <p class="notice">
          A change in the past drops what follows.{" "}
          <button class="link" onClick={toEnd}>
            Go to the present
          </button>
        </p>
      )}
      {question && (
        <p class="notice question">
          <Prose text={question} /> <button onClick={() => confirm(true)}>Yes</button>{" "}
          <button onClick={() => confirm(false)}>No</button>
        </p>
      )}
      {notice && (
        <p class="notice">
          <Prose text={notice} />{" "}
          {can_undo && (
            <button class="link" onClick={undo}>
              Undo
            </button>
          )}
        </p>
      )}
    </div>
  );
}

function Slider() {
  const part = fraction(position.value);
  const move = (steps: number) => (steps === SLIDER_STEPS ? toEnd() : seek((steps / SLIDER_STEPS) * pace.value.end));
  return (
    <input
      type="range"
      aria-label="Position"
      aria-valuetext={time.value}
      max={SLIDER_STEPS}
      value={Math.round(part * SLIDER_STEPS)}
      style={{ "--part": `${part * 100}%` }}
      onInput={(event) => move(event.currentTarget.valueAsNumber)}
    />
  );
}

/** Shows the marks that have room. Of two that would overlap, the one that comes later in MARKS stays. */
function Marks() {
  const row = useRef<HTMLDivElement>(null);
  const width = useSize(row).value.width;
  const x = (mark: Entry) => fraction(pace.value.at[mark.index]) * width;
  const rank = (mark: Entry<"mark">) => Object.keys(MARKS).indexOf(mark.kind);
  const shown: Entry<"mark">[] = [];
  for (const mark of marks.value) {
    const last = shown.at(-1);
    if (!last || x(mark) - x(last) >= MARK_PIXELS) shown.push(mark);
    else if (rank(mark) > rank(last)) shown[shown.length - 1] = mark;
  }
  return (
    <div class="marks" ref={row}>
      {shown.map((mark) => (
        <button
          style={{ left: `${(x(mark) / width) * 100}%` }}
          tabIndex={-1}
          title={mark.text}
          aria-label={mark.text}
          onClick={() => seekEvent(mark)}
        >
          <MarkSymbol kind={mark.kind} />
        </button>
      ))}
    </div>
  );
}
