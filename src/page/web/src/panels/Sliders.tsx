// The settings that can be dragged. The picture answers at once; kvsim gets them when the slider is let go.
import { signal } from "@preact/signals";
import { isOffered, spelledOut } from "../offers";
import { cluster, data, lesson } from "../player";
import type { RingSettings } from "../recording";
import { isQuorumDraft, wantedKey } from "../scene";
import { controls, gone, replay, send, updatePreview } from "../server";
import { draft, preview, resetView } from "../view";
import { words } from "./parts";

const stopsOf = (name: string) => (data.mode === "live" ? (data.stops[name] ?? []).map(Number) : []);
const upTo = (most: number) => Array.from({ length: most }, (_, i) => i + 1);
const nodes = () => Math.max(1, cluster.value.ring?.members.length ?? 0);
/** The number of replicas that a key has. */
const holders = ({ replicas }: RingSettings) => Math.min(replicas, nodes());

export function Sliders() {
  const actual = controls.value.settings;
  if (!actual) return null;
  // With other replicas, a quorum has another size.
  const { read, write } = preview.value?.settings ?? draft.value ?? actual;
  const shown = { ...(draft.value ?? actual), read, write };
  const count = holders(shown);
  const hasVnodes = isOffered("config vnodes N");
  const hasQuorums = isOffered("consistency") && !spelledOut.value.length;
  if (!hasVnodes && !hasQuorums) return null;
  return (
    <div class="settings" role="group" aria-label="Settings">
      {hasVnodes && <Slider name="vnodes" label="virtual nodes" stops={stopsOf("vnodes")} shown={shown} />}
      {!lesson.value && (
        <Slider name="replicas" label="replicas" stops={stopsOf("replicas").slice(0, nodes())} shown={shown} />
      )}
      {hasQuorums && (
        <>
          <Slider name="write" label="W" stops={upTo(count)} shown={shown} />
          <Slider name="read" label="R" stops={upTo(count)} shown={shown} />
          <span class="overlap">
            W + R {write + read > count ? ">" : "≤"} {count}
          </span>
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
  const values = [...new Set([...stops, actual[name], shown[name]])].sort((a, b) => a - b);

  function drag(value: number) {
    const isQuorum = name === "read" || name === "write";
    // A preview of the ring stays while its other slider moves.
    draft.value = { ...(isQuorum ? actual : shown), [name]: value, dragged: name };
    if (isQuorum) preview.value = undefined;
    else void updatePreview(wantedKey.value);
  }

  return (
    <label>
      {label}
      <input
        type="range"
        aria-label={label}
        aria-valuetext={String(shown[name])}
        max={values.length - 1}
        value={values.indexOf(shown[name])}
        disabled={gone.value}
        onInput={(event) => drag(values[event.currentTarget.valueAsNumber])}
        onChange={release}
        // A drag that ends where it began has no change event.
        onPointerUp={release}
      />
      <b>{shown[name]}</b>
    </label>
  );
}

/** The draft that was handed to kvsim last. */
const released = signal<RingSettings>();

function release() {
  const { settings, keeps_data } = controls.value;
  if (!draft.value || !settings || draft.value === released.value) return;
  released.value = draft.value;
  const { vnodes, replicas, dragged } = draft.value;
  const isSame = isQuorumDraft.value
    ? draft.value[dragged] === settings[dragged]
    : vnodes === settings.vnodes && replicas === settings.replicas;
  if (isSame) draft.value = preview.value = undefined;
  else if (isQuorumDraft.value || lesson.value) send(command());
  else if (!keeps_data) replay(command(), wantedKey.value);
}

/** Returns the command that the sliders stand for. */
function command(): string {
  const settings = draft.value!;
  if (!isQuorumDraft.value && controls.value.keeps_data)
    return `kvsim ui --vnodes ${settings.vnodes} --replicas ${settings.replicas}`;
  if (!isQuorumDraft.value) return `config ${settings.dragged} ${settings[settings.dragged]}`;
  // A named level follows the number of replicas.
  const [value, count] = [settings[settings.dragged], holders(settings)];
  const level = value === 1 ? "one" : value === Math.floor(count / 2) + 1 ? "quorum" : value === count ? "all" : value;
  return `consistency --${settings.dragged} ${level}`;
}

export function DraftCommand() {
  return (
    <>
      <code>{words(command())}</code>{" "}
      {isQuorumDraft.value ? (
        <span>A write waits for W replicas, and a read for R.</span>
      ) : controls.value.keeps_data ? (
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
