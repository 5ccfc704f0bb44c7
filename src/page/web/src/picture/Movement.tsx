// A join or a removal. picture.css makes the motion from `--progress`, so it follows the timeline.
import { computed } from "@preact/signals";
import { clamp } from "../model/numbers";
import { MOVE } from "../model/pace";
import { classes } from "../panels/parts";
import { currentStep, pace, position } from "../player";
import type { Panel } from "../recording";
import { movement } from "../scene";
import { reducedMotion } from "../view";
import { Drawing, Drawn, RING_BOX } from "./Drawing";
import { select } from "./Nodes";

/** The part of the way that the keys have travelled. */
const progress = computed(() =>
  reducedMotion.value || !movement.value
    ? 1
    : clamp((position.value - pace.value.at[movement.value.event.index]) / MOVE + 1e-6),
);

const NAMES = ["On the ring", "With hash mod N"];

/** Only a lesson has the words to explain more than the rings. */
export function Movement() {
  const { panels } = movement.value!;
  const isBrief = !currentStep.value || !panels[0].flow;
  return (
    <div
      class={classes({
        movement: true,
        brief: isBrief,
        explained: !isBrief,
        single: panels.length === 1,
        arrived: progress.value > 0.6,
      })}
      style={{ "--progress": progress.value }}
    >
      {panels.map((panel, i) => (
        <section aria-label={panel.title}>
          {isBrief ? panels.length > 1 && <h3>{NAMES[i]}</h3> : <Cause name={i ? panel.title : NAMES[i]} {...panel} />}
          <Drawing class="dial" box={RING_BOX} label={panel.title}>
            <Drawn svg={panel.dial} />
          </Drawing>
          {!isBrief && panels.length > 1 && <h4>{NAMES[i]}</h4>}
          {!isBrief && <Flow {...panel} />}
        </section>
      ))}
    </div>
  );
}

const Cause = ({ name, subtitle, reason, strip, strip_size }: Panel & { name: string }) => (
  <div class="cause">
    <h3 title={subtitle}>{name}</h3>
    <p>{reason}</p>
    {strip && (
      <Drawing class="strip" box={[0, 0, ...strip_size]} label={reason}>
        <Drawn svg={strip} />
      </Drawing>
    )}
  </div>
);

function Flow({ subtitle, flow, flow_size }: Panel) {
  const onClick = (event: Event) => {
    const name = (event.target as Element).closest<SVGElement>("[data-node]")?.dataset.node;
    if (name) select(name);
  };
  return (
    <Drawing class="flow" box={[0, 0, ...flow_size]} label={subtitle} onClick={onClick}>
      <Drawn svg={flow} />
    </Drawing>
  );
}
