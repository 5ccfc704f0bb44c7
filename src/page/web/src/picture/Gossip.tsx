// The news of a failure: a lane for each node, which shows over time what it believes about the silent one.
import { isDown, opinionOf } from "../model/cluster";
import { clamp } from "../model/numbers";
import { Badge, classes } from "../panels/parts";
import { cluster, index, limit, pace, position, run } from "../player";
import { hueOf, silent } from "../scene";

/** Returns the opinion of an observer when the node fell silent, and its changes up to the end of the step. */
function opinionsOf(observer: string) {
  const { name, since, index: failure } = silent.value!;
  const last = pace.value.indexAt(limit.value);
  const views = run.value.all("beliefs").filter((view) => view.nodes.includes(observer) && view.index <= last);
  const initial = views.findLast((view) => view.index <= failure);
  return [
    { opinion: opinionOf(initial, name), us: 0, index: failure },
    ...views
      .filter((view) => view.index > failure)
      .map((view) => ({ opinion: opinionOf(view, name), us: view.virtual_us - since, index: view.index })),
  ].filter(({ opinion }, i, all) => opinion !== all[i - 1]?.opinion);
}

/** Long enough for a node to be declared dead, so that the axis stands still while a lesson advances in small steps. */
const MIN_SPAN_US = 4e6;
/** The part of a lane that a label needs. */
const LABEL = 0.16;

const seconds = (us: number) => `${(us / 1e6).toFixed(2)} s`;

export function Gossip() {
  if (!silent.value) return null;
  const { name, since } = silent.value;
  const observers = cluster.value.nodes.filter((node) => node.name !== name && !isDown(node));
  const lanes = observers.map((node) => ({ observer: node.name, opinions: opinionsOf(node.name) }));
  // The axis ends soon after the last change, so that changes in quick succession stay apart.
  const span = Math.max(MIN_SPAN_US, ...lanes.map(({ opinions }) => opinions.at(-1)!.us * 1.35));
  const now = Math.min(span, pace.value.timeAt(position.value) - since);
  return (
    <figure class="gossip">
      <figcaption>Each node's view of {name}, and the time since its fault</figcaption>
      {lanes.map(({ observer, opinions }) => (
        <div class="views" role="group" aria-label={`${observer}'s view`}>
          <Badge name={observer} hue={hueOf(observer)} />
          <ol>
            {opinions
              .filter((change) => change.index <= index.value)
              .map(({ opinion, us }, i, shown) => {
                const width = clamp(((shown[i + 1]?.us ?? now) - us) / span);
                return (
                  <li
                    class={classes({ [opinion]: true, short: width < LABEL })}
                    style={{ left: `${(100 * us) / span}%`, width: `${100 * width}%` }}
                  >
                    <span>
                      <b>{opinion}</b> {us > 0 && seconds(us)}
                    </span>
                  </li>
                );
              })}
          </ol>
        </div>
      ))}
    </figure>
  );
}
