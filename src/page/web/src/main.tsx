// The page. model/ computes from a recording, picture/ shows the cluster, and panels/ has everything around it.
import { effect } from "@preact/signals";
import { render } from "preact";
import { followAddress } from "./address";
import { onKey } from "./keyboard";
import type { Step } from "./model/steps";
import { Actions } from "./panels/Actions";
import { Caption } from "./panels/Caption";
import { Diagram } from "./panels/Diagram";
import { Findings } from "./panels/Findings";
import { Header } from "./panels/Header";
import { Lesson } from "./panels/Lesson";
import { NodeDetails, NodeList } from "./panels/NodeDetails";
import { Prompt } from "./panels/Prompt";
import { Sliders } from "./panels/Sliders";
import { Notice, Timeline } from "./panels/Timeline";
import { Traffic } from "./panels/Traffic";
import { LastEntry, Reply, Transcript } from "./panels/Transcript";
import { Picture } from "./picture/Picture";
import { currentStep, data, heading } from "./player";
import { follow } from "./server";
import { chapters, isUnfolded, openChapter, openNode, panel, showsMore } from "./view";
import "../../svg/ring/ring.css";
import "./styles/page.css";
import "./styles/stage.css";
import "./styles/picture.css";
import "./styles/circle.css";
import "./styles/race.css";
import "./styles/load.css";
import "./styles/commit.css";
import "./styles/inside.css";
import "./styles/gossip.css";
import "./styles/panels.css";
import "./styles/timeline.css";
import "./styles/traffic.css";
import "./styles/findings.css";
import "./styles/layout.css";
import "./styles/lesson.css";

const recorded = data.mode !== "watch";

function OpenPanel() {
  if (!panel.value) return null;
  return "node" in panel.value ? <NodeDetails name={panel.value.node} /> : <Diagram {...panel.value} />;
}

const Console = () =>
  data.mode === "live" ? (
    <section class="console" aria-label="Prompt">
      <Reply />
      <Notice />
      <Prompt />
    </section>
  ) : null;

const Stage = () => (
  <section class="stage" aria-label="Cluster">
    <LastEntry />
    <Caption />
    <Picture />
    {data.mode === "live" && !currentStep.value && showsMore.value && (
      <>
        <Traffic />
        <Sliders />
      </>
    )}
  </section>
);

const Session = () => (
  <main class={data.mode}>
    <Stage />
    <div class="side">
      <OpenPanel />
      {recorded ? <Transcript /> : <NodeList />}
    </div>
    {data.mode === "live" && <Actions />}
    <div class="dock">
      {recorded && <Timeline />}
      <Console />
    </div>
  </main>
);

/** A lesson has one paragraph and one picture. A clicked node opens only in the picture, so the task stays in sight. */
const Course = ({ step }: { step: Step }) => (
  <main class="course">
    <Lesson step={step} />
    <Stage />
    <div class="extras">
      {!openNode.value && <OpenPanel />}
      <button class="link fold" aria-expanded={isUnfolded.value} onClick={() => (isUnfolded.value = !isUnfolded.value)}>
        {data.mode === "live" ? "Transcript, timeline and prompt" : "Transcript and timeline"}
      </button>
      {isUnfolded.value && <Transcript />}
      {isUnfolded.value && <Console />}
    </div>
    {isUnfolded.value && <Timeline />}
  </main>
);

const Page = () => (
  <>
    <Header />
    {currentStep.value ? <Course step={currentStep.value} /> : <Session />}
  </>
);

/**
 * A button that its own click disables has only `aria-disabled`, so that it keeps the focus. And the second half of a
 * double click would repeat a button's action, reverse it, or hit the next step's button.
 */
function ignoreVoidClick(click: MouseEvent) {
  const button = (click.target as Element).closest("button");
  const isSecond = click.detail > 0 && click.detail % 2 === 0;
  if (!button || !(isSecond || button.ariaDisabled === "true")) return;
  click.preventDefault();
  click.stopPropagation();
}

const root = document.getElementById("page")!;
if (data.mode === "findings") {
  document.title = data.command;
  render(<Findings {...data} />, root);
} else {
  if (chapters.length) openChapter(0);
  if (data.mode !== "saved") follow();
  if (data.mode === "live") followAddress(data.lessons.length);
  effect(() => void (document.title = heading.value || "kvsim"));
  addEventListener("keydown", onKey);
  addEventListener("click", ignoreVoidClick, { capture: true });
  render(<Page />, root);
}
