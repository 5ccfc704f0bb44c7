// The message diagram: a column for each node, and time runs downwards.
import { useMemo } from "preact/hooks";
import { hidesWrite } from "../model/cluster";
import { describe, MARKS, messageName, operationName, outcome } from "../model/describe";
import { diagramOf, operationsBehind, operationsNear } from "../model/diagram";
import type { Entry } from "../model/run";
import { counted, keyLabel, seconds, timestamp } from "../model/text";
import { data, index, isRewound, move, run, visit } from "../player";
import { focus, hueOf } from "../scene";
import { Badge, Chip, classes, MarkSymbol, Panel, useFollow } from "./parts";

export function Diagram({ op, mark }: { op?: number; mark?: Entry<"mark"> }) {
  const single = op === undefined ? undefined : run.value.operations.get(op);
  const chosen = single ? [single] : mark ? operationsBehind(run.value, mark) : [];
  const key = chosen[0]?.start.key ?? focus.value?.key ?? "";
  const operations = chosen.length ? chosen : operationsNear(run.value, key, index.value);
  const { rows, columns, omitted } = useMemo(
    () => diagramOf(run.value, key, operations, !single),
    [run.value, key, op, mark, operations[0]],
  );
  const current = rows.findLast((row) => row.index <= index.value);
  const list = useFollow([current?.index, op, mark]);
  const replay = () => {
    visit(rows[0]);
    move({ type: "play" });
  };
  return (
    <Panel
      title={
        mark
          ? `The ${MARKS[mark.kind].name} of ${keyLabel(key)}`
          : `Messages of ${single ? operationName(single.start) : keyLabel(key) || "a key"}`
      }
    >
      {mark && isRewound.value && data.mode === "live" && (
        <p class="reason">The picture has gone back to that moment.</p>
      )}
      {mark && <Reason mark={mark} />}
      <div class="diagram" ref={list} style={{ "--columns": columns.length }}>
        {rows.length ? (
          <div class="row names">
            <button class="link" onClick={replay}>
              Replay
            </button>
            <span>
              {columns.map((name) => (
                <b>
                  <Badge name={name} hue={hueOf(name)} /> {name}
                </b>
              ))}
            </span>
          </div>
        ) : (
          <p class="note">The recording has no messages of this key.</p>
        )}
        {rows.map((event, i) => (
          <button
            class={classes({
              row: true,
              first: event.type === "start",
              current: event === current,
              future: event.index > index.value,
            })}
            title={describe(run.value, event)}
            onClick={() => visit(event)}
          >
            <span class="time">{event.virtual_us !== rows[i - 1]?.virtual_us && seconds(event.virtual_us)}</span>
            <span class="lanes">
              <Row event={event} place={(node) => ((columns.indexOf(node) + 0.5) * 100) / columns.length} />
            </span>
          </button>
        ))}
        {omitted > 0 && <p class="note">and {counted(omitted, "more row")}</p>}
      </div>
    </Panel>
  );
}

/** `place` returns the position of a node's column in percent. */
function Row({ event, place }: { event: Entry; place: (node: string) => number }) {
  const at = (node: string) => ({ left: `${place(node)}%` });
  switch (event.type) {
    case "start":
      return (
        <span class="at start" style={at(event.node)}>
          {operationName(event)}
        </span>
      );
    case "end": {
      const operation = run.value.operations.get(event.op)!;
      return (
        <span class={`at end ${event.outcome}`} style={at(operation.start.node)}>
          {outcome(run.value, operation)}
        </span>
      );
    }
    case "store": {
      const value = run.value.value(event.key, event.version);
      const before = run.value.value(event.key, run.value.stores(event.key, event.node, event.index).at(-2)?.version);
      return (
        <span class="at" style={at(event.node)}>
          {before && before !== value && <del>{before.text}</del>} {value ? <Chip value={value} /> : "removed"}
        </span>
      );
    }
    case "hint":
      return (
        <span class="at" style={at(event.node)}>
          {event.what === "kept" ? `hint for ${event.target}` : `hint ${event.what}`}
        </span>
      );
    case "mark":
      return (
        <span class={`across ${event.kind}`}>
          <MarkSymbol kind={event.kind} /> {event.text}
        </span>
      );
    case "send":
    case "arrive": {
      const message = run.value.messages.get(event.id)!;
      const [from, to] = [place(message.send.from), place(message.send.to)];
      const fate = event.type === "send" ? "travelling" : event.fate;
      const end = fate === "delivered" ? to : to - Math.sign(to - from) * 5;
      const style = {
        left: `${Math.min(from, end)}%`,
        width: `${Math.abs(end - from)}%`,
      };
      return (
        <span class={`arrow ${fate} ${to < from ? "leftwards" : ""}`} style={style}>
          <span>{messageName(run.value, message)}</span>
        </span>
      );
    }
    default:
      return null;
  }
}

function Reason({ mark }: { mark: Entry<"mark"> }) {
  const [older, newer] = run.value.operationsOf(mark).map(({ start, end }) => {
    const value = run.value.value(start.key, end?.version);
    return (
      end && {
        value: value ? <Chip value={value} /> : "nothing",
        nodes: end.acks.join(" "),
        time: seconds(end.virtual_us),
        version: end.version,
      }
    );
  });
  if (hidesWrite(mark) && older?.version && newer?.version) {
    const tie = timestamp(older.version) === timestamp(newer.version);
    return (
      <div class="reason">
        {[older, newer].map(({ value, nodes, version }) => (
          <p>
            {value} was acknowledged by {nodes}, with timestamp {timestamp(version!)}.
          </p>
        ))}
        <p>
          <b>{tie ? "The timestamps are equal, so the coordinator's number decides:" : "The later timestamp wins:"}</b>{" "}
          {newer.value} replaces {older.value}.
        </p>
      </div>
    );
  }
  if (mark.kind === "stale" && older && newer) {
    return (
      <div class="reason">
        <p>
          {newer.value} was acknowledged by {newer.nodes} at {newer.time}.
        </p>
        <p>
          A later read heard only from {older.nodes}, and returned {older.value}.
        </p>
      </div>
    );
  }
  return <p class="reason">{mark.text}</p>;
}
