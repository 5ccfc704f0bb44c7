// Small parts that several panels use.
import { useSignal } from "@preact/signals";
import type { ComponentChildren, RefObject } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { actsInPast, press } from "../buttons";
import { gone } from "../connection";
import { MARKS } from "../model/describe";
import type { Entry, Value } from "../model/run";
import { initials } from "../model/text";
import { currentStep, data, run } from "../player";
import { chosenKey, explain, resetView } from "../view";

export const classes = (flags: Record<string, unknown>) =>
  Object.keys(flags)
    .filter((name) => flags[name])
    .join(" ");

export function useSize(element: RefObject<HTMLElement | null>) {
  const size = useSignal({ width: 100, height: 100 });
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => (size.value = contentRect));
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  return size;
}

/** Scrolls a list, and not the page, so that its item of class `current` stays in sight. */
export function useFollow(changes: unknown[]) {
  const list = useRef<HTMLDivElement>(null);
  const follow = () => {
    const item = list.current?.querySelector<HTMLElement>(".current");
    if (!list.current || !item) return;
    list.current.scrollTop = item.offsetTop - Math.max(0, list.current.clientHeight - item.offsetHeight - 48);
  };
  useLayoutEffect(follow, changes);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(follow);
    observer.observe(list.current!);
    // An image has no height until it is loaded.
    list.current!.addEventListener("load", follow, true);
    return () => observer.disconnect();
  }, []);
  return list;
}

export const Chip = ({ value }: { value: Value }) => (
  <span class={`chip ${value.tone}`} title={value.text}>
    {value.text}
  </span>
);

/** A node's number in its hue. */
export const Badge = ({ name, hue = 0 }: { name: string; hue?: number }) => (
  <span class={`badge h${hue}`} aria-hidden="true">
    <span class={`on-h${hue}`} data-initials={initials(name)} />
  </span>
);

const MARKUP = /`([^`]+)`|\*\*(.+?)\*\*|\[([^\]]+)\]\((https?:\/\/[^\s)]+)\)|<?(https?:\/\/[^\s<>]*[^\s<>.,;:!?)])>?/;

/** The text of a lesson, with the code, bold words and links of Markdown. */
export function Prose({ text }: { text: string }) {
  const parts: ComponentChildren[] = [];
  for (let match; (match = MARKUP.exec(text)); text = text.slice(match.index + match[0].length)) {
    const [, code, bold, label, target, address] = match;
    parts.push(text.slice(0, match.index));
    if (code) parts.push(<code>{words(code)}</code>);
    else if (bold)
      parts.push(
        <b>
          <Prose text={bold} />
        </b>,
      );
    else
      parts.push(
        <a href={target ?? address} target="_blank" rel="noreferrer">
          {label ?? address}
        </a>,
      );
  }
  return (
    <>
      {parts}
      {words(text)}
    </>
  );
}

const RTL = "[\\p{sc=Arabic}\\p{sc=Hebrew}\\p{sc=Syriac}\\p{sc=Thaana}\\p{sc=Nko}]";
/** A phrase in a script that is written from right to left. */
const RTL_PHRASE = `${RTL}[^\\s,]*(?: ${RTL}[^\\s,]*)*`;
/** In a command, a space ends a key, unless it is quoted. */
const RTL_WORD = `(?<=")[^"]*${RTL}[^"]*(?="(?: |$))|${RTL}[^\\s"]*`;

const splitter = (rtl: string) => {
  const pattern = new RegExp(`(--[a-z-]+|${rtl})`, "u");
  return (text: string) =>
    text.split(pattern).map((part, i) => {
      if (i % 2 === 0) return part;
      return part.startsWith("--") ? <span class="flag">{part}</span> : <bdi>{part}</bdi>;
    });
};

/** Keeps a line from breaking inside a flag, and a key in Arabic from changing places with its value. */
export const words = splitter(RTL_PHRASE);
export const commandWords = splitter(RTL_WORD);

export const MarkSymbol = ({ kind }: Pick<Entry<"mark">, "kind">) => (
  <span class={`symbol ${kind}`} data-symbol={MARKS[kind].symbol} aria-hidden="true" />
);

export const KeyButton = ({ name, label = name }: { name: string; label?: string }) => (
  <button class="link" title="Show the replicas of this key" onClick={() => (chosenKey.value = name)}>
    <bdi>{label}</bdi>
  </button>
);

export function WhyButton({ mark }: { mark: Entry<"mark"> }) {
  // The diagram of a failure without messages would only repeat its error.
  const hasMessages = run.value.operationsOf(mark).some(({ messages }) => messages.length);
  // But in the sandbox, the user's own request has this button like those of the clients.
  const isOwn = data.mode === "live" && !currentStep.value && run.value.isTyped(mark);
  const hasDiagram = mark.kind === "failed" ? hasMessages || isOwn : mark.key !== undefined || mark.ops.length > 0;
  return hasDiagram ? (
    <button class="why" onClick={() => explain(mark)}>
      Why?
    </button>
  ) : null;
}

/** The words of a button that acts at the moment shown. */
export const IN_PAST = "at the moment shown";

/** A button whose label is the command that it sends. */
export const CommandButton = ({ line, disabled }: { line: string; disabled?: boolean }) => (
  <button class="send" aria-disabled={disabled || gone.value} onClick={() => press(line)}>
    {commandWords(line)}
    {actsInPast(line) && <small> {IN_PAST}</small>}
  </button>
);

const ICONS = {
  play: "M8 5v14l11-7z",
  pause: "M8 5v14M16 5v14",
  back: "M15 6l-6 6 6 6",
  step: "M9 6l6 6-6 6",
  close: "M6 6l12 12M18 6L6 18",
  moon: "M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10z",
  power: "M12 3v9M7 6.5a8 8 0 1 0 10 0",
  plus: "M12 5v14M5 12h14",
  scissors: "M8 8l12 11M8 16L20 5M3 6a3 3 0 1 0 0-.1M3 18a3 3 0 1 0 0-.1",
  help: "M8 9a4 4 0 1 1 6 3.4c-1.4.8-2 1.3-2 2.6M12 19v.1",
};

export const Icon = ({ name }: { name: keyof typeof ICONS }) => (
  <svg class="pictogram" viewBox="0 0 24 24" aria-hidden="true">
    <path d={ICONS[name]} />
  </svg>
);

export const IconButton = ({
  icon,
  label,
  onClick,
}: {
  icon: keyof typeof ICONS;
  label: string;
  onClick: () => void;
}) => (
  <button class={`icon ${icon}`} aria-label={label} title={label} onClick={onClick}>
    <Icon name={icon} />
  </button>
);

export function Panel({ title, children }: { title: string; children: ComponentChildren }) {
  const heading = useRef<HTMLHeadingElement>(null);
  // Takes the keyboard's focus and gives it back. On a phone this also scrolls to the panel.
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    heading.current!.focus();
    return () => opener?.focus();
  }, []);
  return (
    <section class="panel" aria-label={title}>
      <div class="heading">
        <h2 ref={heading} tabIndex={-1}>
          {title}
        </h2>
        <IconButton icon="close" label="Close" onClick={resetView} />
      </div>
      {children}
    </section>
  );
}
