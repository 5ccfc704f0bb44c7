// The controls in the picture. Each types a command.
import { computed } from "@preact/signals";
import { actsInPast, press } from "../buttons";
import { gone } from "../connection";
import { isAtExercise, isOffered } from "../offers";
import { partitionCommand, unusedName } from "../panels/Actions";
import { classes, CommandButton, Icon, IN_PAST } from "../panels/parts";
import { cluster, currentStep, data } from "../player";
import { strikesPast } from "../server";
import { side } from "../view";

/** In a lesson, only an exercise has controls. */
const isOperable = computed(() => data.mode === "live" && (!currentStep.value || isAtExercise.value));
const offers = (line: string) => isOperable.value && isOffered(line);

export function PowerButton({ name, down }: { name: string; down: boolean }) {
  const line = `${down ? "restart" : "kill"} ${name}`;
  if (!offers(line)) return null;
  const label = actsInPast(line) ? `${line} ${IN_PAST}` : line;
  return (
    <button
      class={classes({ power: true, "in-past": actsInPast(line) })}
      aria-label={label}
      title={label}
      disabled={gone.value}
      onClick={() => press(line)}
    >
      <Icon name="power" />
    </button>
  );
}

export function Controls() {
  const { nodes, network } = cluster.value;
  const addition = `addnode ${unusedName()}`;
  const hasFault = !!network?.faults.length || nodes.some(({ faults }) => faults.length);
  if (side.value) return <Cut side={side.value.filter((chosen) => nodes.some(({ name }) => name === chosen))} />;
  return (
    <div class="buttons">
      {offers(addition) && (
        <button title={addition} disabled={gone.value} onClick={() => press(addition)}>
          <Icon name="plus" /> Add a node
        </button>
      )}
      {offers("partition") && nodes.length > 1 && (
        <button disabled={gone.value} onClick={() => (side.value = [])}>
          <Icon name="scissors" /> Cut the network
        </button>
      )}
      {offers("heal") && hasFault && <CommandButton line="heal" />}
      {isOperable.value && strikesPast.value && <span role="status">A fault strikes {IN_PAST}.</span>}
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
