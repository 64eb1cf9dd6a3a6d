import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { count, type Format } from "../format";
import { Button } from "./controls";

/** Has either a `cell`, or a `measure`, which makes it right-aligned and sortable. */
export interface Column<Row> {
  title: string;
  cell?: (row: Row) => ComponentChildren;
  measure?: (row: Row) => number | null | undefined;
  format?: Format;
}

interface Props<Row> {
  rows: Row[];
  columns: Column<NoInfer<Row>>[];
  id: (row: Row) => string;
  empty?: string;
}

const ROWS_AT_FIRST = 12;

/** On a phone, a table of more than four columns shows each row as a block. */
export function Table<Row>({ rows, columns, id, empty }: Props<Row>) {
  const [sortedBy, setSortedBy] = useState("");
  const [all, setAll] = useState(false);
  if (rows.length === 0) return empty ? <p class="empty">{empty}</p> : null;
  const order = columns.find(({ title }) => title === sortedBy)?.measure;
  const sorted = order ? rows.toSorted((a, b) => (order(b) ?? -1) - (order(a) ?? -1)) : rows;
  return (
    <div class="scroll">
      <table class={columns.length > 4 ? "wide" : undefined}>
        <thead>
          <tr>
            {columns.map(({ title, measure }) => (
              <th
                key={title}
                scope="col"
                class={measure && "number"}
                aria-sort={title === sortedBy ? "descending" : undefined}
              >
                {measure ? (
                  <button type="button" class="sort" onClick={() => setSortedBy(title === sortedBy ? "" : title)}>
                    {title}
                  </button>
                ) : (
                  title
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {(all ? sorted : sorted.slice(0, ROWS_AT_FIRST)).map((row) => (
            <tr key={id(row)}>
              {columns.map(({ title, measure, format = count, cell }) => (
                <td key={title} class={measure && "number"} data-title={title}>
                  {measure ? format(measure(row)) : cell?.(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > ROWS_AT_FIRST && (
        <Button kind="quiet" onClick={() => setAll(!all)}>
          {all ? "Show fewer" : `Show all ${count(rows.length)}`}
        </Button>
      )}
    </div>
  );
}
