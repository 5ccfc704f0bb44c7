import { computed } from "@preact/signals";
import { useRef } from "preact/hooks";
import { MARKS } from "../model/describe";
import type { Entry } from "../model/run";
import { seconds } from "../model/text";
import {
  atEnd,
  commands,
  currentStep,
  data,
  marks,
  moving,
  pace,
  playing,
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
import { continueHere, controls, gone, past, togglePlay, undo } from "../server";
import { chapter, chapters, openChapter } from "../view";
import { IconButton, MarkSymbol, useSize } from "./parts";
import { Plot, PlotCaption } from "./Plot";

const SLIDER_STEPS = 10_000;
const MARK_PIXELS = 20;

const fraction = (position: number) => position / (pace.value.end || 1);
const time = computed(() => seconds(pulse.value?.virtual_us ?? pace.value.timeAt(position.value)));
/** A campaign has clients, but no commands. */
const hasClients = computed(() =>
  commands.value.length
    ? commands.value.some(({ text }) => /^clients\b/i.test(text))
    : run.value.all("start").length > 0,
);

export function Timeline() {
  const hasStrip = data.mode === "live" && !currentStep.value;
  const hasPlot = !hasStrip && (hasClients.value || !!run.value.recording.only_counted);
  const play = hasStrip && atEnd.value ? "Let time run" : "Play";
  return (
    <section class="timeline" aria-label="Time">
      {hasPlot && <PlotCaption />}
      <div class="transport">
        <IconButton icon={moving.value ? "pause" : "play"} label={moving.value ? "Pause" : play} onClick={togglePlay} />
        <IconButton icon="back" label="Step back" onClick={() => step(-1)} />
        <IconButton icon="step" label="Step" onClick={() => step(1)} />
      </div>
      <div class="track">
        {hasPlot && <Plot />}
        <Marks />
        <Slider />
      </div>
      <p class="clock" title="Virtual time">
        <b>{time}</b>
      </p>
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
      <Onwards />
    </section>
  );
}

/** The button keeps its room while it is of no use, so that the slider does not move under the mouse. */
function Onwards() {
  const nextChapter = () => {
    openChapter(chapter.value + 1);
    playing.value = true;
  };
  if (data.mode === "live")
    return (
      <button
        class="primary"
        disabled={!past.value || gone.value}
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
  const { notice, can_undo } = controls.value;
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
      {notice && (
        <p class="notice">
          {notice}{" "}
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
