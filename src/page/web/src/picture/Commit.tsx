// All keys of a commit and its record, as each replica holds them.
import type { ComponentChildren } from "preact";
import { isDown } from "../model/cluster";
import { heldBy, progressOf, recordOf } from "../model/commit";
import type { Entry } from "../model/run";
import { counted } from "../model/text";
import { Badge, classes, KeyButton } from "../panels/parts";
import { cluster, index, run } from "../player";
import type { KeyReplicas } from "../recording";
import { commit, hueOf } from "../scene";

type Store = Entry<"store"> | undefined;

export function Commit() {
  if (!commit.value) return null;
  const { keys, omitted } = commit.value.commit!;
  const record = recordOf(commit.value, index.value);
  const isDeleted = record && heldBy(run.value, record, index.value).some(({ store }) => store && !store.value);
  // A replica that is down keeps its intents, although the others have resolved theirs.
  const hasIntent = keys.some((key) => heldBy(run.value, key, index.value).some(({ store }) => store?.intent));
  const isOver = isDeleted && !progressOf(run.value, commit.value, index.value).intents;
  const leftover = hasIntent ? " The intents that some replicas still have are outdated." : "";
  return (
    <figure class="commit">
      <div role="group" aria-label="The keys of the commit" tabIndex={0}>
        <div class="row-of-key record">
          <b>record</b>
          {record ? <Replicas of={record} show={state} /> : <span class="note">none</span>}
        </div>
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
      <figcaption>
        {isOver
          ? `The commit is over, so its record has been deleted.${leftover}`
          : "An intent (dashed) waits beside the old value. It counts once a majority has the record as committed."}
      </figcaption>
    </figure>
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
