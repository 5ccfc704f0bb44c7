// What the button of a command does. It is drawn for the picture, which may be seconds behind the present.
import { type Cluster, isDown } from "./model/cluster";
import { cluster, commands, toEnd } from "./player";
import { send, strike, strikesPast, target } from "./server";
import { narrow } from "./view";

const FAULT = /^(kill|restart|pause|partition) /;
const CHANGES_STATE = /^(kill|restart|pause|resume) /i;

/** Returns false for a command that the state of a node rules out: it cannot join twice, or die twice. */
export function isPossible(line: string, { nodes }: Cluster): boolean {
  const [command, name] = line.split(" ");
  const node = nodes.find((node) => node.name === name);
  switch (command) {
    case "addnode":
      return !node;
    case "restart":
      return !node || isDown(node);
    case "kill":
      return !node || !isDown(node);
    case "pause":
    case "resume":
      return !node || (!isDown(node) && (node.state === "paused") === (command === "resume"));
    default:
      return true;
  }
}

/** Returns true if the picture allows a command, but the present has moved on. */
function isOutdated(line: string): boolean {
  const isGone = (name: string) => {
    const [shown, present] = [cluster, target].map(({ value }) => value.nodes.find((node) => node.name === name));
    const needsNode = line.startsWith("removenode") || line.includes(`--via ${name} `);
    return !!shown && (!present || (needsNode && isDown(present) && !isDown(shown)));
  };
  return line.split(/[ ,|]+/).some(isGone) || (isPossible(line, cluster.value) && !isPossible(line, target.value));
}

/** True if the button of this line acts at the moment shown, and must say so. */
export const actsInPast = (line: string) => FAULT.test(line) && strikesPast.value;

export function press(line: string) {
  showPicture();
  // The picture shows such a command a moment before its effect, and a fault never drops it.
  const meetsPicture = actsInPast(line) && !CHANGES_STATE.test(commands.value.at(-1)?.text ?? "");
  if (!meetsPicture && isOutdated(line)) toEnd();
  else if (FAULT.test(line)) strike(line);
  else send(line);
}

/** On a phone, a button may be a screen away from the picture that shows its effect. */
export function showPicture() {
  if (narrow.value) document.querySelector(".circle, .movement")?.scrollIntoView({ block: "nearest" });
}
