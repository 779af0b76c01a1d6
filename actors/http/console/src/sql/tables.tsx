// The tables that a query can use, with their columns.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Column } from "../api/documents";
import { ONCE, type Polled, usePolled } from "../api/polling";
import { cellText, DOWNLOAD_LIMITS, runQuery, sqlName } from "../api/queries";
import { Card } from "../parts/layout";
import { Empty, Loaded } from "../parts/states";
import { visible, whole } from "../text/format";
import type { SqlTable } from "./editor";

const NAMES =
  "SELECT table_schema, table_name, array_agg(column_name ORDER BY ordinal_position) FROM information_schema.columns GROUP BY 1, 2 ORDER BY 1, 2";
const LISTED_MAX = 200;

export async function loadTables(signal: AbortSignal): Promise<SqlTable[]> {
  const { rows } = await runQuery<[string, string, unknown]>(NAMES, signal, DOWNLOAD_LIMITS);
  return rows.map(([schema, name, columns]) => ({ schema, name, columns: JSON.parse(cellText(columns)) }));
}

type Insert = (text: string) => void;

const reference = ({ schema, name }: SqlTable): string =>
  schema === "log" ? sqlName(name) : `${schema}.${name}`;

const ownFirst = (one: Column, other: Column): number =>
  Number(one.name.startsWith("_")) - Number(other.name.startsWith("_"));

/** An empty result has the types in the terms of SQL. */
function Columns({ table, insert }: { table: SqlTable; insert: Insert }): VNode {
  const query = `SELECT * FROM ${reference(table)} LIMIT 0`;
  return (
    <Loaded from={usePolled(query, (signal) => runQuery(query, signal), ONCE)}>
      {({ columns }) => (
        <>
          <button type="button" class="bare" onClick={() => insert(reference(table))}>
            <small>Insert the table's name</small>
          </button>
          {[...columns].sort(ownFirst).map(({ name, type }) => (
            <button type="button" key={name} class="bare cut mono" onClick={() => insert(sqlName(name))}>
              {visible(name)} <small>{type}</small>
            </button>
          ))}
        </>
      )}
    </Loaded>
  );
}

function TableEntry({ table, insert }: { table: SqlTable; insert: Insert }): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary class="mono">{table.schema === "log" ? table.name : reference(table)}</summary>
      {isOpen && <Columns table={table} insert={insert} />}
    </details>
  );
}

export function TableList({ tables, insert }: { tables: Polled<SqlTable[]>; insert: Insert }): VNode {
  const [sought, setSought] = useState("");
  const matches = ({ schema, name, columns }: SqlTable): boolean =>
    ["log", "sys"].includes(schema) && [name, ...columns].some((one) => one.toLowerCase().includes(sought));
  const found = tables.data?.filter(matches) ?? [];
  const filter = (
    <input
      type="search"
      aria-label="Find a table or column"
      placeholder="Find a table or column"
      onInput={(event) => setSought(event.currentTarget.value.trim().toLowerCase())}
    />
  );
  return (
    <Card title="Tables" actions={filter}>
      <Loaded from={tables}>
        {() => (
          <div class="tables">
            {found.slice(0, LISTED_MAX).map((table) => (
              <TableEntry key={reference(table)} table={table} insert={insert} />
            ))}
            {!found.length && <Empty text="No table or column has this name." />}
            {found.length > LISTED_MAX && (
              <Empty text={`Enter a name to find the other ${whole(found.length - LISTED_MAX)}.`} />
            )}
          </div>
        )}
      </Loaded>
    </Card>
  );
}
