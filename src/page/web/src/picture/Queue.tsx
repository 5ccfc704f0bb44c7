// The queue of a cluster's only node. Each box stands for the same number of requests.
import { number } from "../model/text";
import { cluster } from "../player";
import { load } from "../scene";

const BOXES = 100;

export function Queue() {
  const [{ queue = 0 }] = cluster.value.nodes;
  // The scale fits the whole run, so that it stands still while that plays.
  const longest = Math.max(1, ...load.value!.peaks().values());
  const perBox = 10 ** Math.max(0, Math.ceil(Math.log10(longest / BOXES)));
  return (
    <div class="long-queue">
      <p>
        Queue: <b>{number(queue)}</b> waiting{perBox > 1 && `, ${number(perBox)} to a box`}
      </p>
      <div aria-hidden="true">
        {Array.from({ length: Math.ceil(queue / perBox) }, () => (
          <i />
        ))}
      </div>
    </div>
  );
}
