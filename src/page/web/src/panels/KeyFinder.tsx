import { run } from "../player";
import { chosenKey, stable } from "../view";

/** The field takes a key as it is, and the rest of the page has it escaped as at the prompt. */
const escaped = (key: string) => key.replaceAll("\\", "\\\\");
const plain = (text: string) => text.replaceAll("\\\\", "\\");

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
      value={plain(chosenKey.value)}
      onInput={(event) => (chosenKey.value = escaped(event.currentTarget.value))}
    />
    <datalist id="keys">
      {suggestions.value.map((key) => (
        <option value={key} />
      ))}
    </datalist>
  </>
);
