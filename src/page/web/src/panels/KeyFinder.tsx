import { clientKey, isClientKey, keyLabel } from "../model/text";
import { run } from "../player";
import { chosenKey, stable } from "../view";

/** The field takes a key as it is, and the rest of the page has it escaped as at the prompt. */
const escaped = (key: string) => key.replaceAll("\\", "\\\\");
const plain = (text: string) => text.replaceAll("\\\\", "\\");

/** Returns the key that a text names. The ring's `key 2` is a key of the clients, unless the user has one of that name. */
function keyNamed(text: string): string {
  const isLabel = /^key \d+$/.test(text) && !run.value.keys.has(text) && run.value.all("clients").length > 0;
  return isLabel ? clientKey(text) : escaped(text);
}
const textOf = (key: string) => (isClientKey(key) && keyNamed(keyLabel(key)) === key ? keyLabel(key) : plain(key));

const MAX_SUGGESTIONS = 50;
const suggestions = stable(() => {
  const named = run.value.all("start", "focus").filter((event) => !("sample" in event && event.sample));
  const keys = new Set(named.flatMap(({ key }) => key ?? []));
  // A key with other escapes cannot be typed here.
  const typable = [...keys].filter((key) => escaped(plain(key)) === key);
  return typable
    .filter((key) => key.includes(chosenKey.value))
    .slice(0, MAX_SUGGESTIONS)
    .map(plain);
});

export const KeyFinder = () => (
  <>
    <input
      id="key"
      type="search"
      list="keys"
      aria-label="Find a key"
      placeholder="Find a key"
      autocomplete="off"
      autocapitalize="off"
      spellcheck={false}
      value={textOf(chosenKey.value)}
      onInput={(event) => (chosenKey.value = keyNamed(event.currentTarget.value))}
    />
    <datalist id="keys">
      {suggestions.value.map((key) => (
        <option value={key} />
      ))}
    </datalist>
  </>
);
