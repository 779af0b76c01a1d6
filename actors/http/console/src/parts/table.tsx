// A table that renders one page of its rows.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { whole } from "../text/format";
import { Empty } from "./states";

export interface TableColumn<Row> {
  title: ComponentChildren;
  cell?: (row: Row) => ComponentChildren;
  /** A wide column takes the remaining room, and cuts its text. */
  kind?: "number" | "wide" | "wrapped";
  /** It replaces `cell`. A click on the title sorts by it, the largest first. */
  number?: (row: Row) => number | null | undefined;
  format?: typeof whole;
}

interface TableProps<Row> {
  rows: Row[];
  columns: TableColumn<Row>[];
  empty: string;
  pageRows?: number;
  layout?: "compact" | "records";
  /** Keeps the focus in its row when rows are added. */
  rowKey?: (row: Row) => string;
}

export function Table<Row>({ rows, columns, empty, rowKey, layout, pageRows = 100 }: TableProps<Row>): VNode {
  const [wantedPage, setPage] = useState(0);
  const [sortedBy, sortBy] = useState(-1);
  if (!rows.length) return <Empty text={empty} />;
  const rank = columns[sortedBy]?.number;
  const page = Math.min(wantedPage, Math.ceil(rows.length / pageRows) - 1);
  const [from, to] = [page * pageRows, Math.min(rows.length, (page + 1) * pageRows)];
  const shown = (rank ? rows.toSorted((one, other) => (rank(other) ?? -1) - (rank(one) ?? -1)) : rows).slice(
    from,
    to,
  );
  return (
    <>
      <div class={`scroll ${layout ?? ""}`}>
        <table>
          <thead>
            <tr>
              {columns.map((column, at) => (
                <th
                  key={at}
                  class={column.number ? "number" : column.kind}
                  aria-sort={at === sortedBy ? "descending" : undefined}
                >
                  {column.number ? (
                    <button type="button" class="bare" onClick={() => sortBy(at === sortedBy ? -1 : at)}>
                      {column.title}
                    </button>
                  ) : (
                    column.title
                  )}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row, line) => (
              <tr key={rowKey?.(row) ?? line}>
                {columns.map(({ kind, cell, number, format = whole }, at) => (
                  <td key={at} class={number ? "number" : kind}>
                    {number ? format(number(row)) : cell?.(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length > pageRows && (
        <footer>
          <span>{`${whole(from + 1)}–${whole(to)} of ${whole(rows.length)}`}</span>
          <button type="button" disabled={!page} onClick={() => setPage(page - 1)}>
            Previous
          </button>
          <button type="button" disabled={to === rows.length} onClick={() => setPage(page + 1)}>
            Next
          </button>
        </footer>
      )}
    </>
  );
}
