// The result of a sweep, or the verdict on a history. src/page/svg/plots.rs draws the plots.
import type { Column, FindingsPage, PlotImage } from "../recording";
import { ThemeButton } from "./Header";
import { classes } from "./parts";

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
        <h2>{withUnits(headline)}</h2>
        {columns.length > 0 && <Table columns={columns} />}
        {plots.map((plot) => (
          <Figure {...plot} />
        ))}
        <div class="note">
          {remarks.map((remark) => (
            <p>{withUnits(remark)}</p>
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
