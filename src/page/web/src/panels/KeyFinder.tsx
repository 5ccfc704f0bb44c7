import { run } from "../player";
import { chosenKey, stable } from "../view";

const MAX_SUGGESTIONS = 50;
const suggestions = stable(() => {
  const named = run.value.all("start", "focus").filter((event) => !("sample" in event && event.sample));
  const keys = new Set(named.flatMap(({ key }) => key ?? []));
  return [...keys].filter((key) => key.includes(chosenKey.value)).slice(0, MAX_SUGGESTIONS);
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
      value={chosenKey.value}
      onInput={(event) => (chosenKey.value = event.currentTarget.value)}
    />
    <datalist id="keys">
      {suggestions.value.map((key) => (
        <option value={key} />
      ))}
    </datalist>
  </>
);
