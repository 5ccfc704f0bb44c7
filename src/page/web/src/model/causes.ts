// The messages that change what the nodes believe: the gossip that brings news, and the votes that make a leader.
import type { Entry, Run } from "./run";

type Send = Entry<"send">;

/** Returns the sending of each such message, up to the event `last`. */
export function causesOf(run: Run, last: number): Send[] {
  const isAboutGossip = run.all("scene").some(({ name }) => name === "gossip");
  return isAboutGossip ? [...firstRound(run), ...rumors(run, last)] : ballots(run, last);
}

/** Returns the first gossip of each node. */
function firstRound(run: Run): Send[] {
  const gossip = run.all("send").filter(({ what }) => what === "gossip");
  return [...new Map(gossip.toReversed().map((send) => [send.from, send])).values()];
}

/** For each change of a node's suspicions, returns the first gossip from a node that had them already. */
function rumors(run: Run, last: number): Send[] {
  const found: Send[] = [];
  const suspicions = new Map<string, string>();
  /** The gossip that each node has received since its view was recorded, with the suspicions of the sender. */
  const heard = new Map<string, { send: Send; told?: string }[]>();
  for (const event of run.all("arrive", "beliefs").filter(({ index }) => index <= last)) {
    if (event.type === "arrive") {
      const send = run.messages.get(event.id)?.send;
      if (send?.what !== "gossip" || event.fate !== "delivered") continue;
      heard.set(send.to, [...(heard.get(send.to) ?? []), { send, told: suspicions.get(send.from) }]);
      continue;
    }
    const next = JSON.stringify([event.suspects, event.dead]);
    for (const node of event.nodes) {
      const source = heard.get(node)?.find(({ told }) => told === next);
      if (source && suspicions.get(node) !== next) found.push(source.send);
      suspicions.set(node, next);
      heard.delete(node);
    }
  }
  return found;
}

/** Returns the requests and the votes of each election that was won. */
function ballots(run: Run, last: number): Send[] {
  const found: Send[] = [];
  let round: Send[] = [];
  for (const event of run.all("send", "beliefs").filter(({ index }) => index <= last)) {
    if (event.type === "beliefs") {
      const candidate = round[0]?.from;
      if (candidate && event.leader === candidate) found.push(...round.splice(0));
    } else if (event.what === "ask for vote") {
      // A candidate asks all voters at once.
      round = [...round.filter(({ virtual_us }) => virtual_us === event.virtual_us), event];
    } else if (event.what === "vote" && event.to === round[0]?.from) round.push(event);
  }
  return found;
}
