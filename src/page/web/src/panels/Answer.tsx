// An answer. kvsim fits its drawings to the transcript. Sentences wrap here, but tables must not.
import { classes, words } from "./parts";

const HAS_COLUMNS = /\S {2,}\S|^ {2,}\S/;
const DRAWING = /[\u2500-\u259f\u2800-\u28ff]/;
/** So many columns fit a phone. */
const FEW_COLUMNS = 48;
/** More rows are easier to compare in a table that scrolls. */
const MAX_LISTED_ROWS = 3;

const widthOf = (lines: string[]) => lines.reduce((most, line) => Math.max(most, line.length), 1);

/** Splits a text into runs of lines that are all aligned, or all sentences. */
function blocksOf(text: string) {
  const lines = text.split("\n");
  const [first, last] = [
    lines.findIndex((line) => DRAWING.test(line)),
    lines.findLastIndex((line) => DRAWING.test(line)),
  ];
  const hasColumns = (i: number) => HAS_COLUMNS.test(lines[i] ?? "");
  const blocks: { isAligned: boolean; lines: string[] }[] = [];
  for (const [i, line] of lines.entries()) {
    // A single line has nothing to line up with.
    const isRow = hasColumns(i) && (hasColumns(i - 1) || hasColumns(i + 1));
    const isAligned = isRow || (i >= first && i <= last);
    if (blocks.at(-1)?.isAligned === isAligned) blocks.at(-1)!.lines.push(line);
    else blocks.push({ isAligned, lines: [line] });
  }
  return blocks;
}

export const Answer = ({ text, ok }: { text: string; ok: boolean }) => (
  <div class={classes({ answer: true, error: !ok })}>
    {blocksOf(text).map(({ isAligned, lines }) =>
      isAligned ? <Aligned lines={lines} /> : <pre>{words(lines.map((line) => `${line}\n`).join(""))}</pre>,
    )}
  </div>
);

/** A wide table becomes a list, if it has two columns, as in `help`, or few rows, as that of latencies has. */
function Aligned({ lines }: { lines: string[] }) {
  const isWide = widthOf(lines) > FEW_COLUMNS;
  const isDrawing = lines.some((line) => DRAWING.test(line));
  const pairs = lines.map((line) => line.trim().split(/ {2,}/));
  if (isWide && !isDrawing && pairs.every((cells) => cells.length === 2))
    return <dl class="terms">{pairs.map(([term, meaning]) => [<dt>{term}</dt>, <dd>{words(meaning)}</dd>])}</dl>;

  const [headings, ...rows] = lines.map((line) => line.split(/ {2,}/));
  const isTable =
    headings.length > 4 &&
    headings.every((heading) => /^[a-z]/.test(heading)) &&
    rows.every((row) => row.length === headings.length);
  if (isTable && rows.length > 0 && rows.length <= MAX_LISTED_ROWS && isWide)
    return (
      <>
        {rows.map((row) => (
          <dl class="figures">
            {row.map((cell, i) => (
              <div>
                <dt>{headings[i]}</dt>
                <dd>{cell}</dd>
              </div>
            ))}
          </dl>
        ))}
      </>
    );
  return (
    <pre
      class={classes({ aligned: true, wide: isWide })}
      style={{ "--columns": widthOf(lines) }}
      tabIndex={isWide ? 0 : undefined}
    >
      {words(lines.join("\n"))}
    </pre>
  );
}
