// All keys of a commit and its record, as each replica holds them.
import type { ComponentChildren } from "preact";
import { isDown } from "../model/cluster";
import { aborterOf, heldBy, progressOf, recordOf } from "../model/commit";
import type { Entry, Operation } from "../model/run";
import { counted } from "../model/text";
import { Badge, classes, KeyButton } from "../panels/parts";
import { cluster, index, run } from "../player";
import type { KeyReplicas } from "../recording";
import { commit, hueOf, typedKeys } from "../scene";

type Store = Entry<"store"> | undefined;

const MAX_KEYS = 4;

/** Before a lesson's first commit, the figure has the keys that the lesson has used. */
export function Commit() {
  const { keys, omitted } = commit.value?.commit ?? { keys: typedKeys.value.slice(0, MAX_KEYS), omitted: 0 };
  const record = commit.value && recordOf(commit.value, index.value);
  return (
    <figure class="commit">
      <div role="group" aria-label="The keys of the commit" tabIndex={0}>
        {commit.value && (
          <div class="row-of-key record">
            <b>record</b>
            {record ? <Replicas of={record} show={state} /> : <span class="note">none</span>}
          </div>
        )}
        {keys.map((key) => (
          <div class="row-of-key">
            <b>
              <KeyButton name={key.key} />
            </b>
            <Replicas of={key} show={value} />
          </div>
        ))}
        {omitted > 0 && <p class="note">and {counted(omitted, "more key")}</p>}
      </div>
      <figcaption>{commit.value ? captionOf(commit.value) : "Each key, on each of its replicas."}</figcaption>
    </figure>
  );
}

function captionOf(commit: Operation) {
  const record = recordOf(commit, index.value);
  const isDeleted = record && heldBy(run.value, record, index.value).some(({ store }) => store && !store.value);
  if (!isDeleted || progressOf(run.value, commit, index.value).intents)
    return "An intent (dashed) waits beside the old value. It counts once a majority has the record as committed.";

  // A replica that is down keeps its intents, although the others have resolved theirs.
  const hasIntent = commit.commit!.keys.some((key) =>
    heldBy(run.value, key, index.value).some((it) => it.store?.intent),
  );
  const leftover = hasIntent ? " The intents that some replicas still have are outdated." : "";
  const aborter = aborterOf(run.value, commit, index.value);
  return (
    <>
      {aborter ? (
        <b>
          {aborter.node} found an intent on {aborter.key}, and aborted the transaction.
        </b>
      ) : (
        "The commit is over, so its record has been deleted."
      )}
      {leftover}
    </>
  );
}

function Replicas({ of, show }: { of: KeyReplicas; show: (store: Store) => ComponentChildren }) {
  const down = cluster.value.nodes.filter(isDown).map(({ name }) => name);
  return (
    <ul>
      {heldBy(run.value, of, index.value).map(({ node, store, isUnknown }) => (
        <li class={classes({ down: down.includes(node) })} title={down.includes(node) ? `${node}, down` : node}>
          <Badge name={node} hue={hueOf(node)} />
          {isUnknown ? <span class="note">not recorded</span> : show(store)}
        </li>
      ))}
    </ul>
  );
}

const chip = (kind: string, text: string) => (
  <span key={kind + text} class={`chip ${kind}`} title={text}>
    {text}
  </span>
);

function state(store: Store) {
  if (!store?.value) return <span class="note">{store ? "deleted" : "none"}</span>;
  return chip(store.value === "committed" ? "solid" : "hollow", store.value);
}

function value(store: Store) {
  const shown = (text?: string | null) => (text === "" ? '""' : (text ?? "(nil)"));
  if (run.value.hasExpired(store, index.value)) return chip("hollow", "(expired)");
  if (!store?.intent) return chip("hollow", shown(store?.value));
  return [chip("hollow", shown(store.intent[0])), chip("intent", shown(store.intent[1]))];
}
