// The strip below the stage: a slider for the clients, and what they have seen in the last seconds.
import { useSignal } from "@preact/signals";
import { gone } from "../connection";
import { number } from "../model/text";
import { isRewound, move } from "../player";
import type { TrafficSecond } from "../recording";
import { controls, send, target } from "../server";
import { useHeld } from "./held";
import { classes } from "./parts";

/** Requests per second. Going back replays them all, so the slider ends where that is still bearable. */
const RATES = [0, 2, 5, 10, 20, 50, 100, 200, 500];
/** src/sim/record/recorder/traffic.rs keeps as many. */
const SECONDS = 30;

export function Traffic() {
  const { traffic = [], traffic_caveats = [], data_dir } = controls.value;
  // Clients write, so only a typed command starts clients on a data directory.
  if (data_dir && !traffic.some(({ ok, errors }) => ok + errors > 0)) return null;
  // kvsim keeps these numbers only for the present.
  const shown = isRewound.value ? [] : traffic;
  const chart = (name: string, of: (second: TrafficSecond) => number | undefined, format: typeof perSecond) => (
    <Chart name={name} values={shown.map(of)} format={format} />
  );
  return (
    <div class="traffic" role="group" aria-label={`Traffic of the last ${SECONDS} seconds`}>
      <div class="charts">
        {!data_dir && <RateSlider />}
        {chart("goodput", ({ ok }) => ok, perSecond)}
        {chart("errors", ({ errors }) => errors, perSecond)}
        {chart("p99", ({ p99_us }) => p99_us, milliseconds)}
      </div>
      {!isRewound.value && traffic_caveats.length > 0 && <p class="caveats">{traffic_caveats.join(" ")}</p>}
    </div>
  );
}

const perSecond = (count: number) => `${number(count)}/s`;
const milliseconds = (us: number) => `${number(Number((us / 1000).toPrecision(2)))} ms`;

/** Draws a bar for each second, the latest on the right. */
function Chart(props: { name: string; values: (number | undefined)[]; format: (value: number) => string }) {
  const { name, values, format } = props;
  const most = Math.max(0, ...values.map((value) => value ?? 0));
  const last = values.at(-1);
  const bars = values.map((value = 0, i) => `M${SECONDS - values.length + i} 1h.8v${-value / (most || 1)}h-.8z`);
  return (
    <figure class={name} title={`Peak in the last ${SECONDS} seconds: ${format(most)}`}>
      <figcaption>
        {name} <b>{last === undefined ? "–" : format(last)}</b>
      </figcaption>
      <svg viewBox={`0 0 ${SECONDS} 1`} preserveAspectRatio="none" aria-hidden="true">
        <path d={bars.join("")} />
      </svg>
    </figure>
  );
}

function RateSlider() {
  const { client_rate, traffic } = controls.value;
  const dragged = useSignal<number>();
  const held = useHeld();

  // Clients that wait for their responses have no set rate.
  const { ok = 0, errors = 0 } = traffic?.at(-1) ?? {};
  const actual = client_rate ?? (target.value.areClientsRunning ? Math.max(1, ok + errors) : 0);
  const shown = dragged.value ?? held.value ?? actual;
  const stop = RATES.findIndex((rate) => rate >= shown);

  function release() {
    const rate = dragged.value;
    dragged.value = undefined;
    if (rate === undefined || (rate === actual && !held.isWaiting())) return;
    held.hold(rate);
    send(rate ? `clients --rate ${rate} --keys 5` : "clients stop", { isGesture: true });
    if (rate) move({ type: "runTimeSoon" });
  }

  // kvsim tells the rate only for the present.
  const isUnknown = isRewound.value;
  const text = isUnknown ? "–" : shown ? perSecond(shown) : "off";
  return (
    <label class={classes({ unknown: isUnknown })}>
      <span>
        traffic <b>{text}</b>
      </span>
      <input
        type="range"
        aria-label="traffic"
        aria-valuetext={text}
        max={RATES.length - 1}
        value={stop < 0 ? RATES.length - 1 : stop}
        disabled={gone.value || isUnknown}
        onInput={(event) => (dragged.value = RATES[event.currentTarget.valueAsNumber])}
        onChange={release}
        // A drag that ends where it began has no change event.
        onPointerUp={release}
      />
    </label>
  );
}
