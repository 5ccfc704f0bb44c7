// The settings that can be dragged. The picture answers at once; kvsim gets them when the slider is let go.
import { signal } from "@preact/signals";
import { gone } from "../connection";
import { isOffered, spelledOut } from "../offers";
import { cluster, data, isRewound, lesson } from "../player";
import type { RingSettings } from "../recording";
import { isQuorumDraft, wantedKey } from "../scene";
import { controls, replay, send, updatePreview } from "../server";
import { draft, preview, resetView } from "../view";
import { useHeld } from "./held";
import { classes, words } from "./parts";

const stopsOf = (name: string) => (data.mode === "live" ? (data.stops[name] ?? []).map(Number) : []);
const upTo = (most: number) => Array.from({ length: most }, (_, i) => i + 1);
const nodes = () => Math.max(1, cluster.value.ring?.members.length ?? 0);
/** The number of replicas that a key has. */
const holders = ({ replicas }: RingSettings) => Math.min(replicas, nodes());

/** `isBrief` leaves out all but W and R. */
export function Sliders({ isBrief = false }) {
  const actual = controls.value.settings;
  if (!actual) return null;
  // With other replicas, a quorum has another size.
  const { read, write } = preview.value?.settings ?? draft.value ?? actual;
  const shown = { ...(draft.value ?? actual), read, write };
  const count = holders(shown);
  const hasVnodes = !isBrief && isOffered("config vnodes N");
  const hasQuorums = isOffered("consistency") && !spelledOut.value.length;
  if (!hasVnodes && !hasQuorums) return null;
  return (
    <div class="settings" role="group" aria-label="Settings">
      {hasVnodes && <Slider name="vnodes" label="virtual nodes" stops={stopsOf("vnodes")} shown={shown} />}
      {!isBrief && !lesson.value && (
        <Slider name="replicas" label="replicas" stops={stopsOf("replicas").slice(0, nodes())} shown={shown} />
      )}
      {hasQuorums && (
        <>
          <Slider name="write" label="W" stops={upTo(count)} shown={shown} />
          <Slider name="read" label="R" stops={upTo(count)} shown={shown} />
          <span class="overlap">{!isRewound.value && `W + R ${write + read > count ? ">" : "≤"} ${count}`}</span>
        </>
      )}
    </div>
  );
}

function Slider({
  name,
  label,
  stops,
  shown,
}: {
  name: keyof RingSettings;
  label: string;
  stops: number[];
  shown: RingSettings;
}) {
  const actual = controls.value.settings!;
  const held = useHeld();
  const value = draft.value?.dragged === name ? shown[name] : (held.value ?? shown[name]);
  const values = [...new Set([...stops, actual[name], value])].sort((a, b) => a - b);

  const isQuorum = name === "read" || name === "write";
  // kvsim tells the levels only for the present. The other settings hold for the whole session.
  const isUnknown = isQuorum && isRewound.value;

  function drag(value: number) {
    // A preview of the ring stays while its other slider moves.
    draft.value = { ...(isQuorum ? actual : shown), [name]: value, dragged: name };
    if (isQuorum) preview.value = undefined;
    else void updatePreview(wantedKey.value);
  }

  return (
    <label class={classes({ unknown: isUnknown })}>
      {label}
      <input
        type="range"
        aria-label={label}
        aria-valuetext={isUnknown ? "only known in the present" : String(value)}
        max={values.length - 1}
        value={values.indexOf(value)}
        disabled={gone.value || isUnknown}
        onInput={(event) => drag(values[event.currentTarget.valueAsNumber])}
        onChange={() => release(held)}
        // A drag that ends where it began has no change event.
        onPointerUp={() => release(held)}
      />
      <b>{isUnknown ? "–" : value}</b>
    </label>
  );
}

/** The draft that was handed to kvsim last. */
const released = signal<RingSettings>();

function release(held: ReturnType<typeof useHeld>) {
  const { settings, data_dir } = controls.value;
  if (!draft.value || !settings || draft.value === released.value) return;
  released.value = draft.value;
  const { vnodes, replicas, dragged } = draft.value;
  const isSame = isQuorumDraft.value
    ? draft.value[dragged] === settings[dragged]
    : vnodes === settings.vnodes && replicas === settings.replicas;
  if (isSame && !held.isWaiting()) return void (draft.value = preview.value = undefined);
  const isSent = isQuorumDraft.value || !!lesson.value;
  if (isSent || !data_dir) held.hold(draft.value[dragged]);
  if (isSent) send(command(), { isGesture: true });
  else if (!data_dir) replay(command(), wantedKey.value);
}

/** Returns the command that the sliders stand for. */
function command(): string {
  const settings = draft.value!;
  if (!isQuorumDraft.value && controls.value.data_dir)
    return `kvsim ui --vnodes ${settings.vnodes} --replicas ${settings.replicas}`;
  if (isQuorumDraft.value) return levelCommand(settings.dragged, settings);
  // A level that is a number would need more replicas than are left, and every request would fail.
  const actual = controls.value.settings!;
  const tooHigh = (["write", "read"] as const).filter((name) => actual[name] > holders(settings));
  const levels = tooHigh.map((name) => `consistency --${name} ${isMajority(actual[name], actual) ? "quorum" : "all"}`);
  return [...levels, `config ${settings.dragged} ${settings[settings.dragged]}`].join("; ");
}

const isMajority = (count: number, settings: RingSettings) => count === Math.floor(holders(settings) / 2) + 1;

function levelCommand(name: keyof RingSettings, settings: RingSettings): string {
  // A named level follows the number of replicas.
  const value = settings[name];
  const named = isMajority(value, settings) ? "quorum" : value === holders(settings) ? "all" : value;
  return `consistency --${name} ${value === 1 ? "one" : named}`;
}

export function DraftCommand() {
  return (
    <>
      <code>{words(command())}</code>{" "}
      {isQuorumDraft.value ? (
        <span>A write waits for W replicas, and a read for R.</span>
      ) : controls.value.data_dir ? (
        <span>
          Only a preview: sliders do not change a data directory.{" "}
          <button class="link" onClick={resetView}>
            End the preview
          </button>
        </span>
      ) : (
        <span>
          {released.value === draft.value ? "Replaying the session" : "Let go to replay the session"} on a new cluster.
        </span>
      )}
    </>
  );
}
