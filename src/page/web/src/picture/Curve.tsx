// The goodput of the clients over virtual time, up to the position. Their previous run lies behind it, to compare.
import { computed } from "@preact/signals";
import { useRef } from "preact/hooks";
import { Load, type Rates, ratesBetween } from "../model/load";
import { number, shorten } from "../model/text";
import { useSize } from "../panels/parts";
import { cluster, commands, currentStep, index, pace, position, run } from "../player";
import { load } from "../scene";
import { Queue } from "./Queue";

const [LEFT, RIGHT, TOP, BOTTOM] = [46, 18, 12, 26];
const LABEL_PITCH = 16;
const MAX_LABELS = 4;

const previous = computed(() => {
  const start = run.value.all("clients").findLast((it) => it.running && it.index < (load.value?.start.index ?? 0));
  return start && new Load(run.value, start);
});

/** Returns at most six round numbers from 0 on. The last is at least `most`. */
function ticks(most: number): number[] {
  const power = 10 ** Math.floor(Math.log10(most / 5));
  const step = power * [1, 2, 5, 10].find((factor) => 5 * factor * power >= most * 0.999)!;
  return Array.from({ length: Math.ceil(most / step) + 1 }, (_, i) => i * step);
}

/** Returns the goodput from the start of the last `advance` until `now`, which is what a lesson's goal measures. */
function meanOfAdvance(now: number): number | undefined {
  const waits = commands.value.filter((it) => it.index <= index.value && /^advance\s/i.test(it.text));
  const advance = waits.findLast((it) => it.index > load.value!.start.index && it.virtual_us < now);
  if (!advance || !currentStep.value) return undefined;
  const end = commands.value.find((it) => it.index > advance.index)?.virtual_us ?? now;
  return ratesBetween(run.value.all("counts"), advance.virtual_us, Math.min(end, now)).ok;
}

export function Curve() {
  const box = useRef<HTMLDivElement>(null);
  const { width, height } = useSize(box).value;
  if (!load.value) return null;
  const { curve, duration, marks, start } = load.value;
  const span = duration || 1e6;
  const before = previous.value?.curve ?? [];
  // Only a single node has one capacity. Whether the arrivals exceed it then explains more than the errors do.
  const capacity = run.value.all("queues").findLast((event) => event.index <= index.value)?.capacity;
  const second = capacity ? "arrived" : "failed";
  // The axes fit the whole run, so that they stand still while it plays.
  const all = [...curve.flatMap((point) => [point.ok, point[second]]), ...before.map(({ ok }) => ok)];
  const rates = ticks(Math.max(5, 1.05 * (capacity ?? 0), ...all));
  const x = (us: number) => LEFT + (us / span) * (width - LEFT - RIGHT);
  // The labels of the marks stand above the curves.
  const top = TOP + LABEL_PITCH * Math.min(marks.length, MAX_LABELS);
  const y = (rate: number) => height - BOTTOM - (rate / rates.at(-1)!) * (height - BOTTOM - top);
  const path = (points: Rates[], field: "ok" | "failed" | "arrived") =>
    points.map((point, i) => `${i ? "" : `M${x(0)} ${y(point[field])}`}L${x(point.us)} ${y(point[field])}`).join("");
  const elapsed = pace.value.timeAt(position.value) - start.virtual_us;
  const past = curve.filter(({ us }) => Math.floor(us) <= elapsed);
  const last = past.at(-1);
  const mean = meanOfAdvance(start.virtual_us + elapsed);
  const goodput = mean ?? (last && Number(last.ok.toPrecision(2)));
  const hasFailed = !capacity && past.some(({ failed }) => failed > 0);
  const shownMarks = marks.filter((mark) => mark.index <= index.value && mark.virtual_us <= start.virtual_us + elapsed);

  return (
    <figure class="curve">
      <figcaption>
        <span class="goodput">
          Goodput: {goodput !== undefined && cluster.value.areClientsRunning && <b>{number(Math.round(goodput))}</b>}{" "}
          successes per second{mean !== undefined && cluster.value.areClientsRunning && " in this advance"}
        </span>
        {hasFailed && <span class="failures">errors</span>}
        {capacity && <span class="arrivals">arrivals, with retries</span>}
        {before.length > 0 && <span class="previous">previous run</span>}
      </figcaption>
      <div ref={box}>
        <svg viewBox={`0 0 ${width} ${height}`} role="img" aria-label="Goodput over time">
          {rates.map((rate) => (
            <g class="tick">
              <path d={`M${LEFT} ${y(rate)}H${x(span)}`} />
              <text x={LEFT - 6} y={y(rate)} dy=".35em" text-anchor="end">
                {number(rate)}
              </text>
            </g>
          ))}
          {ticks(span)
            .filter((us) => us <= span)
            .map((us) => (
              <text x={x(us)} y={height - 8} text-anchor="middle">
                {span < 100_000 ? `${number(us / 1e3)} ms` : `${number(us / 1e6)} s`}
              </text>
            ))}
          {last && <path class="area" d={`${path(past, "ok")}V${y(0)}H${x(0)}z`} />}
          <path
            class="previous"
            d={path(
              before.filter(({ us }) => us <= span),
              "ok",
            )}
          />
          {hasFailed && <path class="failures" d={path(past, "failed")} />}
          {capacity && (
            <g class="capacity">
              <path d={`M${LEFT} ${y(capacity)}H${x(span)}`} />
              <text x={LEFT + 4} y={y(capacity) - 5}>
                capacity
              </text>
            </g>
          )}
          {capacity && <path class="arrivals" d={path(past, "arrived")} />}
          <path class="goodput" d={path(past, "ok")} />
          {last && <circle cx={x(last.us)} cy={y(last.ok)} r={4.5} />}
          {shownMarks.map((mark, i) => {
            const at = x(mark.virtual_us - start.virtual_us);
            const isLeft = at < width / 2;
            const row = TOP + LABEL_PITCH * (i % MAX_LABELS);
            return (
              <g class={`event ${mark.kind}`}>
                <path d={`M${at} ${row - LABEL_PITCH / 2}V${y(0)}`} />
                {i >= shownMarks.length - MAX_LABELS && (
                  <text x={at + (isLeft ? 5 : -5)} y={row + 2} text-anchor={isLeft ? "start" : "end"}>
                    {shorten(mark.text, Math.floor(width / 14))}
                  </text>
                )}
              </g>
            );
          })}
        </svg>
      </div>
      {capacity && <Queue />}
    </figure>
  );
}
