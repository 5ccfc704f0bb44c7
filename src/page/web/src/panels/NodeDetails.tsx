import { atMost, isDown, type Node } from "../model/cluster";
import { counted, keyLabel, number, seconds } from "../model/text";
import { isOffered } from "../offers";
import { cluster, data, index, run } from "../player";
import { arcs } from "../scene";
import { panel } from "../view";
import { partitionCommand, requests } from "./Actions";
import { Chip, CommandButton, KeyButton, Panel } from "./parts";

const MAX_CHANGE_ROWS = 30;

const condition = (node: Node) => [node.state, ...node.faults, ...(node.leader ? ["leader"] : [])].join(", ");

export function NodeDetails({ name }: { name: string }) {
  const node = cluster.value.nodes.find((node) => node.name === name);
  return (
    <Panel title={name}>
      <div class="details" tabIndex={0}>
        {!node && <p>{name} is not in the ring at this time.</p>}
        {node && data.mode === "live" && (
          <div class="buttons">
            {commandsFor(node)
              .filter(isOffered)
              .map((line) => (
                <CommandButton line={line} />
              ))}
          </div>
        )}
        {node && <Figures node={node} />}
        {node && !isDown(node) && <Beliefs node={node} />}
        <Changes name={name} />
      </div>
    </Panel>
  );
}

function commandsFor(node: Node): string[] {
  const { name, state } = node;
  if (isDown(node)) return [`restart ${name}`];
  const lines = [`kill ${name}`, `${state === "paused" ? "resume" : "pause"} ${name}`];
  if (cluster.value.nodes.length > 1) lines.push(partitionCommand([name]), `removenode ${name}`);
  // One replica is enough, so that these work on either side of a cut.
  return [...lines, ...requests().map((request) => `${request} --via ${name} --consistency one`)];
}

/** A list of facts. Those without a value are left out. */
const Facts = ({ facts }: { facts: Record<string, string | false | undefined> }) => (
  <dl>
    {Object.entries(facts).map(
      ([name, value]) =>
        value && (
          <>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </>
        ),
    )}
  </dl>
);

function Figures({ node }: { node: Node }) {
  const { figures } = node;
  const share = arcs.value?.shares.find(([name]) => name === node.name)?.[1];
  const hints = [...node.hints].map(([target, count]) => `${number(count)} for ${target}`).join(", ");
  return (
    <Facts
      facts={{
        State: condition(node),
        Zone: node.zone,
        Ring: counted(node.vnodes, "virtual node") + (share ? `, primary for ${share}` : ""),
        Queue: node.queue !== undefined && counted(node.queue, "request"),
        "Counted at": node.isUncounted && figures && seconds(figures.virtual_us),
        Copies: figures !== undefined && atMost(node) + number(figures.keys),
        Log: figures && counted(figures.log_bytes, "byte"),
        Hints: hints || ((data.mode !== "watch" || figures?.hints) && "none"),
      }}
    />
  );
}

function Beliefs({ node }: { node: Node }) {
  if (!node.beliefs) return null;
  const { leader, term, suspects, dead } = node.beliefs;
  const up = cluster.value.nodes
    .map(({ name }) => name)
    .filter((name) => ![node.name, ...suspects, ...dead].includes(name));
  return (
    <>
      <h3>{node.name} believes</h3>
      <Facts
        facts={{
          Leader: `${leader ?? "none"}, term ${term}`,
          Suspected: suspects.join(" "),
          // A node that was removed has announced its shutdown too.
          Dead: dead.filter((name) => cluster.value.nodes.some((node) => node.name === name)).join(" "),
          Up: up.length > 12 ? `${up.length} others` : up.join(" "),
        }}
      />
    </>
  );
}

/** Tells the causes of writes, and the hints. A log has neither. */
function Changes({ name }: { name: string }) {
  const entries = run.value.all("store", "hint").filter((event) => event.node === name && event.index <= index.value);
  if (!entries.length) return null;
  return (
    <>
      <h3>Recorded writes and hints, newest first</h3>
      <table>
        <thead>
          <tr>
            <th>Time</th>
            <th>Key</th>
            <th>Value</th>
            <th>Event</th>
          </tr>
        </thead>
        <tbody>
          {entries
            .slice(-MAX_CHANGE_ROWS)
            .reverse()
            .map((event) => {
              const value = event.type === "store" && run.value.value(event.key, event.version);
              return (
                <tr>
                  <td>{seconds(event.virtual_us)}</td>
                  <td>
                    <KeyButton name={event.key} label={keyLabel(event.key).replace(/^key /, "key\u00a0")} />
                  </td>
                  <td>{value ? <Chip value={value} /> : event.type === "store" && "removed"}</td>
                  <td>{event.type === "store" ? event.cause : `hint for ${event.target} ${event.what}`}</td>
                </tr>
              );
            })}
        </tbody>
      </table>
    </>
  );
}

/** Takes the place of the commands on a read-only page. */
export function NodeList() {
  return (
    <section class="details" aria-label="Nodes">
      <table>
        <thead>
          <tr>
            <th>Node</th>
            <th>State</th>
            <th>Copies</th>
            <th>Log</th>
          </tr>
        </thead>
        <tbody>
          {cluster.value.nodes.map((node) => (
            <tr>
              <td>
                <button class="link" onClick={() => (panel.value = { node: node.name })}>
                  {node.name}
                </button>
              </td>
              <td>{condition(node)}</td>
              <td>{node.figures === undefined ? "–" : atMost(node) + number(node.figures.keys)}</td>
              <td>{node.figures ? counted(node.figures.log_bytes, "byte") : "–"}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
