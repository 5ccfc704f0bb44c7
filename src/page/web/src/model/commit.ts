// What the replicas hold of a commit: its keys, their intents, and its record.
import type { KeyReplicas } from "../recording";
import type { Operation, Run } from "./run";
import { byName } from "./text";

/** Returns the record of a commit up to the event `index`. Each attempt has a new one. */
export const recordOf = ({ records }: Operation, index: number) => records.findLast((record) => record.index <= index);

/** Returns the last change of a key at each of its replicas, up to the event `index`. */
export const heldBy = (run: Run, { key, replicas }: KeyReplicas, index: number) =>
  replicas.toSorted(byName).map((node) => {
    const store = run.survivingStores(key, node, index).at(-1);
    return { node, store, isUnknown: !store && !!run.gap(key, node, index) };
  });

/** Returns the newest version that any replica has. */
function newest(run: Run, key: KeyReplicas, index: number) {
  const stores = heldBy(run, key, index).flatMap(({ store }) => (store?.version ? [store] : []));
  return stores.sort((a, b) => a.version!.localeCompare(b.version!, "en", { numeric: true })).at(-1);
}

/** Returns the number of keys that have an intent, and the state of the record unless it is missing. */
export function progressOf(run: Run, commit: Operation, index: number) {
  const record = recordOf(commit, index);
  return {
    intents: commit.commit?.keys.filter((key) => newest(run, key, index)?.intent).length ?? 0,
    record: record && newest(run, record, index)?.value,
  };
}

/** Returns the request that has aborted a commit, because it found one of its intents. */
export function aborterOf(run: Run, commit: Operation, index: number) {
  const record = recordOf(commit, index);
  if (!record || run.keys.get(record.key)?.stores.some(({ value }) => value === "committed")) return undefined;
  const keys = commit.commit!.keys.map(({ key }) => key);
  const aborts = run
    .all("phase")
    .filter((it) => it.name === "abort the other" && it.index > record.index && it.index <= index);
  return aborts.flatMap(({ op }) => run.operations.get(op)?.start ?? []).find(({ key }) => keys.includes(key));
}
