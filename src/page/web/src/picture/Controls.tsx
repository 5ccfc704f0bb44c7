// The controls in the picture. Each types a command.
import { computed } from "@preact/signals";
import { isAtExercise, isOffered } from "../offers";
import { partitionCommand, unusedName } from "../panels/Actions";
import { CommandButton, Icon } from "../panels/parts";
import { cluster, currentStep, data } from "../player";
import { gone, send } from "../server";
import { side } from "../view";

/** In a lesson, only an exercise has controls. */
const isOperable = computed(() => data.mode === "live" && (!currentStep.value || isAtExercise.value));
const offers = (line: string) => isOperable.value && isOffered(line);

/** The second half of a double click would repeat the command, or reverse it. */
const sendOnce = (line: string) => (click: MouseEvent) => click.detail < 2 && send(line);

export function PowerButton({ name, down }: { name: string; down: boolean }) {
  const line = `${down ? "restart" : "kill"} ${name}`;
  if (!offers(line)) return null;
  return (
    <button class="power" aria-label={line} title={line} disabled={gone.value} onClick={sendOnce(line)}>
      <Icon name="power" />
    </button>
  );
}

export function Controls() {
  const { nodes, network } = cluster.value;
  const addition = `addnode ${unusedName()}`;
  if (side.value) return <Cut side={side.value.filter((chosen) => nodes.some(({ name }) => name === chosen))} />;
  return (
    <div class="buttons">
      {offers(addition) && (
        <button title={addition} disabled={gone.value} onClick={sendOnce(addition)}>
          <Icon name="plus" /> Add a node
        </button>
      )}
      {offers("partition") && nodes.length > 1 && (
        <button disabled={gone.value} onClick={() => (side.value = [])}>
          <Icon name="scissors" /> Cut the network
        </button>
      )}
      {offers("heal") && !!network?.partitions.length && <CommandButton line="heal" />}
    </div>
  );
}

function Cut({ side: chosen }: { side: string[] }) {
  const isProper = chosen.length > 0 && chosen.length < cluster.value.nodes.length;
  return (
    <div class="buttons cut" role="status">
      <b>{isProper ? "Click more nodes, or cut here:" : "Click the nodes of one side."}</b>
      {isProper && <CommandButton line={partitionCommand(chosen)} />}
      <button class="link" onClick={() => (side.value = undefined)}>
        Cancel
      </button>
    </div>
  );
}
