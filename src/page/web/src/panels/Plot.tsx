// The clients' operations a second, on the axis of the slider.
import { computed, effect, useSignalEffect } from "@preact/signals";
import { useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { ratesBetween } from "../model/load";
import { counted, number } from "../model/text";
import { index, pace, run } from "../player";
import { theme } from "../view";
import { useSize } from "./parts";

const COLUMNS = 120;
const counts = computed(() => run.value.all("counts"));

/** Returns the rates of ok and failed operations around a span of virtual time. */
function rates(from: number, to: number): [ok: number, failed: number] {
  // A shorter span would show single operations as spikes.
  const { ok, failed } = ratesBetween(counts.value, Math.max(0, Math.min(from, to - 20_000)), to);
  return [ok, failed];
}

const series = computed((): [number[], number[], number[]] => {
  const columns = Array.from({ length: COLUMNS + 1 }, (_, i) => i);
  const times = columns.map((i) => pace.value.timeAt((i / COLUMNS) * pace.value.end));
  const values = times.map((time, i) => rates(times[i - 1] ?? time, time));
  return [columns, values.map(([ok]) => ok), values.map(([, failed]) => failed)];
});

export function Plot() {
  const box = useRef<HTMLDivElement>(null);
  const size = useSize(box);
  useSignalEffect(() => {
    const colour = theme.value;
    const hidden = { show: false };
    const plot = new uPlot(
      {
        width: size.value.width,
        height: 24,
        padding: [2, 0, 1, 0],
        axes: [hidden, hidden],
        legend: hidden,
        cursor: hidden,
        scales: { x: { time: false }, y: { range: (_plot, _min, max) => [0, max || 1] } },
        series: [
          {},
          { stroke: colour("accent"), fill: colour("accent-soft"), width: 1.5, points: hidden },
          { stroke: colour("bad"), dash: [4, 3], width: 1.5, points: hidden },
        ],
      },
      series.peek(),
      box.current!,
    );
    const stop = effect(() => plot.setData(series.value));
    return () => {
      stop();
      plot.destroy();
    };
  });
  return <div class="plot" ref={box} />;
}

export function PlotCaption() {
  const { only_counted } = run.value.recording;
  return (
    <div class="plot-caption">
      <p class="legend">
        Operations per second: <span class="ok">— ok</span> <span class="failed">- - errors</span>
      </p>
      <Totals />
      {!!only_counted && (
        <p class="sampled" title={`The messages of ${counted(only_counted, "such operation")} were not kept`}>
          The timeline marks only a sample of what went wrong.
        </p>
      )}
    </div>
  );
}

/** The counts up to the position. */
function Totals() {
  const past = counts.value.filter((count) => count.index <= index.value);
  // Counts come at the end of their span. The answers and marks since then are in sight already.
  const recent = run.value.events
    .slice((past.at(-1)?.index ?? -1) + 1, index.value + 1)
    .map((event) =>
      event.type === "mark" ? event.kind !== "failed" && event.kind : event.type === "end" && event.outcome,
    );
  const sum = (field: "ok" | "failed" | "indeterminate" | "stale" | "conflict" | "lost") =>
    past.reduce((sum, count) => sum + (count[field] ?? 0), 0) + recent.filter((kind) => kind === field).length;
  const parts = [
    `${number(sum("ok"))} ok`,
    `${number(sum("failed"))} failed`,
    sum("indeterminate") && `${number(sum("indeterminate"))} indeterminate`,
    sum("stale") && counted(sum("stale"), "stale read"),
    sum("conflict") && counted(sum("conflict"), "conflict"),
    sum("lost") && counted(sum("lost"), "lost write"),
  ];
  return <p class="totals">On the timeline so far: {parts.filter(Boolean).join(", ")}</p>;
}
