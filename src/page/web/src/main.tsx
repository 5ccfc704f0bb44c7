// The page. model/ computes from a recording, picture/ shows the cluster, and panels/ has everything around it.
import { effect } from "@preact/signals";
import { render } from "preact";
import { onKey } from "./keyboard";
import { Actions, LessonButtons } from "./panels/Actions";
import { Caption } from "./panels/Caption";
import { Diagram } from "./panels/Diagram";
import { Findings } from "./panels/Findings";
import { Header } from "./panels/Header";
import { NodeDetails, NodeList } from "./panels/NodeDetails";
import { Prompt } from "./panels/Prompt";
import { Sliders } from "./panels/Sliders";
import { Notice, Timeline } from "./panels/Timeline";
import { LastEntry, Transcript } from "./panels/Transcript";
import { Picture } from "./picture/Picture";
import { data, heading } from "./player";
import { connect, lesson } from "./server";
import { chapters, openChapter, panel } from "./view";
import "../../svg/ring/ring.css";
import "./styles/page.css";
import "./styles/stage.css";
import "./styles/picture.css";
import "./styles/load.css";
import "./styles/commit.css";
import "./styles/inside.css";
import "./styles/panels.css";
import "./styles/timeline.css";
import "./styles/findings.css";
import "./styles/layout.css";

const recorded = data.mode !== "watch";

function OpenPanel() {
  if (!panel.value) return null;
  return "node" in panel.value ? <NodeDetails name={panel.value.node} /> : <Diagram {...panel.value} />;
}

function Page() {
  // The controls of an exercise are in the dock, which a phone keeps in sight.
  const isFreePlay = data.mode === "live" && (!lesson.value || lesson.value === "end");
  return (
    <>
      <Header />
      <main class={data.mode}>
        <section class="stage" aria-label="Cluster">
          <LastEntry />
          <Caption />
          <Picture />
          {isFreePlay && <Sliders />}
        </section>
        <div class="side">
          <OpenPanel />
          {recorded ? <Transcript /> : <NodeList />}
        </div>
        {isFreePlay && <Actions />}
        <div class="dock">
          {recorded && <Timeline />}
          {lesson.value === "exercise" && <Actions />}
          {data.mode === "live" && (
            <section class="console" aria-label="Prompt">
              <LessonButtons />
              <Notice />
              <Prompt />
            </section>
          )}
        </div>
      </main>
    </>
  );
}

const root = document.getElementById("page")!;
if (data.mode === "findings") {
  document.title = data.command;
  render(<Findings {...data} />, root);
} else {
  if (chapters.length) openChapter(0);
  if (data.mode !== "saved") connect();
  effect(() => void (document.title = heading.value || "kvsim"));
  addEventListener("keydown", onKey);
  render(<Page />, root);
}
