// The clients, outside the circle. Each stands in the corner nearest to its coordinator, whatever is cut.
import { outcome, verbOf } from "../model/describe";
import { clamp } from "../model/numbers";
import { CLIENT_ARROW } from "../model/pace";
import { type Entry, isRefused, type Operation } from "../model/run";
import { classes } from "../panels/parts";
import { cluster, currentStep, index, pace, playing, position, run } from "../player";
import { operation, scene } from "../scene";
import { reducedMotion } from "../view";
import { beginning, type Box, keepRight, type Layout, rem, type Wire } from "./layout";
import { Arrow } from "./Wires";

interface Client {
  label: string;
  place: Box;
  /** The request that it has sent. */
  request?: Operation;
}

/** Returns the clients that a lesson names, or else the one that has sent the request on the wires. */
function namedClients(layout: Layout): Client[] {
  const shown = operation.value && layout.nodes.has(operation.value.start.node) ? operation.value : undefined;
  const named = currentStep.value?.scene?.clients?.filter(([, node]) => layout.nodes.has(node));
  if (!named?.length)
    return shown ? [{ label: "client", place: layout.cornerOf(shown.start.node), request: shown }] : [];

  const sender = Math.max(
    0,
    named.findIndex(([, node]) => node === shown?.start.node),
  );
  const taken: Box[] = [];
  return named.map(([label, node], i) => {
    taken.push(layout.cornerOf(node, taken));
    return { label, place: taken[i], request: i === sender ? shown : undefined };
  });
}

export function Clients({ layout }: { layout: Layout }) {
  const named = namedClients(layout);
  // The simulated clients stand in the other corners that serve a node.
  const hasLoad = cluster.value.areClientsRunning || scene.value === "load";
  const served = hasLoad ? [...layout.nodes.keys()].map((name) => layout.cornerOf(name)) : [];
  const free = [...new Set(served)].filter((corner) => !named.some(({ place }) => place === corner));
  const clients: Client[] = [...named, ...free.map((place) => ({ label: "clients", place }))];
  return (
    <>
      <svg class="wires" viewBox={`0 0 ${layout.width} ${layout.height}`} aria-hidden="true">
        {named.map(
          ({ place, request }) =>
            request && <Arrows request={request} wire={layout.clientWire(place, request.start.node)} />,
        )}
      </svg>
      {clients.map(({ label, place, request }) => (
        <div
          class={classes({ client: true, idle: !request })}
          style={{ left: rem(place.x), top: rem(place.y), width: rem(place.width), height: rem(place.height) }}
        >
          <b>{label}</b>
          {request && <Exchange request={request} />}
        </div>
      ))}
    </>
  );
}

const endOf = ({ end }: Operation) => (end && end.index <= index.value ? end : undefined);
/** The client's own timeout has ended the request, so nothing came back. */
const isUnanswered = (request: Operation) => !!run.value.silence(request, request.end!.index);

/** Returns what a client has heard of its request. */
export function responseTo(request: Operation): string | undefined {
  const end = endOf(request);
  if (!end) return undefined;
  if (isRefused(end)) return "refused";
  return end.outcome === "ok" || isUnanswered(request) ? outcome(run.value, request) : "error";
}

function Exchange({ request }: { request: Operation }) {
  const { start } = request;
  return (
    <>
      <span class="request">
        {start.what === "commit" ? start.what : `${verbOf(start)} ${start.value ?? start.key}`}
      </span>
      <span class={`reply ${endOf(request)?.outcome ?? ""}`}>{responseTo(request)}</span>
    </>
  );
}

function Arrows({ request, wire }: { request: Operation; wire: Wire }) {
  const grown = (event: Entry) =>
    playing.value && !reducedMotion.value ? clamp((position.value - pace.value.at[event.index]) / CLIENT_ARROW) : 1;
  const end = endOf(request);
  return (
    <>
      <Arrow wire={beginning(keepRight(wire), grown(request.start))} />
      {end && !isUnanswered(request) && (
        <g class={`response ${end.outcome}`}>
          <Arrow wire={beginning(keepRight(wire.toReversed()), grown(end))} />
        </g>
      )}
    </>
  );
}
