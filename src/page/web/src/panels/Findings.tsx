// The result of a sweep, or the verdict on a history. src/page/svg/plots.rs draws the plots.
import type { Column, FindingsPage, PlotImage } from "../recording";
import { ThemeButton } from "./Header";
import { classes, Prose } from "./parts";

export function Findings({ command, headline, columns, plots, remarks }: FindingsPage) {
  return (
    <>
      <header>
        <h1>
          <span class="brand">kvsim</span> {command.split(" ")[1]}
        </h1>
        <ThemeButton />
      </header>
      <main class="findings">
        <code class="note">{command}</code>
        <h2>
          <Prose text={withUnits(headline)} />
        </h2>
        {tablesOf(columns).map((table) => (
          <Table columns={table} />
        ))}
        {plots.map((plot) => (
          <Figure {...plot} />
        ))}
        <div class="note">
          {remarks.map((remark) => (
            <p>
              <Prose text={withUnits(remark)} />
            </p>
          ))}
        </div>
      </main>
    </>
  );
}

/** Keeps a line from breaking between a figure and its unit. */
const withUnits = (text: string) => text.replace(/(\d) (%|ms\b)/g, "$1\u00a0$2");

/** A plot. As an image it can be copied, and can run no script. */
export const Figure = ({ title, svg }: PlotImage) => (
  <figure>
    <img alt={`Plot: ${title}`} src={`data:image/svg+xml,${encodeURIComponent(svg)}`} />
  </figure>
);

/** So many characters fit across the page. */
const MAX_WIDTH = 100;
const FEW_COLUMNS = 4;
const widthOf = (columns: Column[]) =>
  columns.reduce((sum, { heading, cells }) => sum + 2 + Math.max(...[heading, ...cells].map((it) => it.length)), 0);

/** Splits a table of many measures that is too wide into several, which each have all measures. */
function tablesOf(columns: Column[]): Column[][] {
  if (columns.length <= FEW_COLUMNS || widthOf(columns) <= MAX_WIDTH) return columns.length ? [columns] : [];
  const [names, first, ...others] = transposed(columns);
  const tables = [[names, first]];
  for (const column of others) {
    if (widthOf([...tables.at(-1)!, column]) > MAX_WIDTH) tables.push([names]);
    tables.at(-1)!.push(column);
  }
  return tables;
}

/** Gives each measure a row. */
const transposed = ([first, ...others]: Column[]): Column[] => [
  { heading: first.heading, cells: others.map(({ heading }) => heading), has_words: true },
  ...first.cells.map((heading, row) => ({ heading, cells: others.map(({ cells }) => cells[row]), has_words: false })),
];

const Table = ({ columns }: { columns: Column[] }) => (
  <figure tabIndex={0}>
    <table>
      <thead>
        <tr>
          {columns.map(({ heading, has_words }) => (
            <th scope="col" class={classes({ words: has_words })}>
              {heading}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {columns[0].cells.map((_, row) => (
          <tr>
            {columns.map(({ cells, has_words }, i) => {
              const Cell = i === 0 ? "th" : "td";
              return <Cell class={classes({ words: has_words })}>{cells[row]}</Cell>;
            })}
          </tr>
        ))}
      </tbody>
    </table>
  </figure>
);
