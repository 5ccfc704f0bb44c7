// The requests of two clients in the order of time, each in its client's column.
import { shownCommands } from "../model/steps";
import { words } from "../panels/parts";
import { currentStep, index, run, stepNumber, steps } from "../player";
import { responseTo } from "./Clients";

const MAX_ROWS = 7;

export function Race() {
  const [[first], [second, secondNode]] = currentStep.value?.scene?.clients ?? [["client 1"], ["client 2"]];
  const soFar = steps.value.slice(0, stepNumber.value + 1);
  const race = soFar.slice(soFar.findLastIndex(({ scene }) => scene?.name !== "race") + 1);
  const rows = shownCommands(race.flatMap(({ events }) => events)).flatMap((command) => {
    if (command.type !== "command" || command.index > index.value) return [];
    return run.value.typedIn(command).map((request) => ({ text: command.text.replace(/ --via \S+/, ""), request }));
  });
  return (
    <figure class="race">
      <figcaption>
        <b>{first}</b> <span>time ↓</span> <b>{second}</b>
      </figcaption>
      <ol>
        {rows.slice(-MAX_ROWS).map(({ text, request }) => (
          <li key={request.start.op} class={request.start.node === secondNode ? "second" : "first"}>
            <code>{words(text)}</code>
            <b class={request.end?.outcome}>{responseTo(request) ?? "…"}</b>
          </li>
        ))}
      </ol>
    </figure>
  );
}
