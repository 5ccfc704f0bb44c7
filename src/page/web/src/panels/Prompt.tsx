import { useSignal } from "@preact/signals";
import { useRef } from "preact/hooks";
import { gone, running } from "../connection";
import type { Completion } from "../recording";
import { complete, history, interrupt, past, send } from "../server";

const MAX_CANDIDATES = 12;

function commonPrefix(words: string[]): string {
  let prefix = words[0];
  while (!words.every((word) => word.startsWith(prefix))) prefix = prefix.slice(0, -1);
  return prefix;
}

export function Prompt() {
  const input = useRef<HTMLInputElement>(null);
  const completion = useSignal<Completion>();
  /** The number of lines that the arrow keys have gone back. */
  const recalled = useRef(0);
  const beforeCursor = () => input.current!.value.slice(0, input.current!.selectionStart!);

  /** Asks for completions. A reply is dropped if the line has changed or gone meanwhile. */
  async function suggest() {
    const text = beforeCursor();
    const reply = text ? await complete(text) : undefined;
    if (input.current && text === beforeCursor()) return (completion.value = reply);
  }

  function insert(word: string, candidates: string[]) {
    const end = beforeCursor().length;
    const text = candidates.length === 1 ? `${candidates[0]} ` : commonPrefix(candidates);
    if (text.length >= word.length && beforeCursor().endsWith(word))
      input.current!.setRangeText(text, end - word.length, end, "end");
    input.current!.focus();
    void suggest();
  }

  function recall(back: number) {
    if (back < 0 || back > history.length) return;
    recalled.current = back;
    input.current!.value = history[history.length - back] ?? "";
    completion.value = undefined;
  }

  function onKeyDown(event: KeyboardEvent) {
    const { value, selectionStart, selectionEnd } = input.current!;
    // Tab leaves an empty prompt, so that the keyboard is not caught in it.
    if (event.key === "Tab" && !event.shiftKey && value)
      void suggest().then((reply) => reply?.candidates.length && insert(reply.word, reply.candidates));
    else if (event.key === "ArrowUp") recall(recalled.current + 1);
    else if (event.key === "ArrowDown") recall(recalled.current - 1);
    else if (event.key === "c" && event.ctrlKey && selectionStart === selectionEnd) {
      interrupt();
      recall(0);
    } else return;
    event.preventDefault();
  }

  /** Runs several pasted lines as a terminal does. The field would join them into one. */
  function onPaste(event: ClipboardEvent) {
    const lines = event
      .clipboardData!.getData("text")
      .split(/\r?\n/)
      .filter((line) => line.trim());
    if (lines.length < 2) return;
    event.preventDefault();
    const prompted = lines.flatMap((line) => /^\s*kvsim(?: \w+!?)?> (.*)/.exec(line)?.[1] ?? []);
    for (const line of prompted.length ? prompted : lines) send(line);
  }

  function onSubmit(event: Event) {
    event.preventDefault();
    if (input.current!.value.trim()) send(input.current!.value);
    recall(0);
  }

  const { word = "", candidates = [], hint } = completion.value ?? {};
  return (
    <form onSubmit={onSubmit}>
      <div class="prompt">
        <label for="prompt">kvsim&gt;</label>
        <input
          id="prompt"
          ref={input}
          placeholder={past.value ? "replaces later commands" : "help"}
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          disabled={gone.value}
          onInput={suggest}
          onKeyDown={onKeyDown}
          onPaste={onPaste}
        />
        {running.value && !gone.value && (
          <button type="button" class="link" title="Stop a long command (Ctrl-C)" onClick={interrupt}>
            Stop
          </button>
        )}
      </div>
      <div class="completions" aria-live="polite">
        {hint && <span>{hint}</span>}
        {candidates.slice(0, MAX_CANDIDATES).map((candidate) => (
          <button type="button" class="link" onClick={() => insert(word, [candidate])}>
            {candidate}
          </button>
        ))}
      </div>
    </form>
  );
}
