// The newest records for which a condition holds. A shared address fills the form, but runs nothing.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { change, parameter } from "../address";
import type { Bytes, LogRecord, LogSummary } from "../api/documents";
import { runQuery, sqlName } from "../api/queries";
import { path } from "../api/requests";
import { type Fields, onSubmit } from "../parts/forms";
import { Empty, Failure } from "../parts/states";
import { Warnings } from "../sql/result";
import { useQueryWork } from "../sql/work";
import { count } from "../text/format";
import { RecordTable } from "./record";

const RECORDS_MAX = 100;
/** The table shows only the start of a key or a value. The panel loads the whole record. */
const PREVIEW_LENGTH = 2_000;

interface Found {
  condition: string;
  records: LogRecord[];
  warnings?: string[];
}

/** The condition has a line of its own, because it may end with a comment. */
const select = (columns: string, log: string, condition: string): string =>
  `SELECT ${columns} FROM ${sqlName(log)} WHERE\n${condition}\nORDER BY _timestamp DESC, _offset DESC LIMIT ${RECORDS_MAX}`;

async function search(log: string, condition: string, signal: AbortSignal): Promise<Found> {
  const start = (bytes: string): string =>
    `left(text(${bytes}), ${PREVIEW_LENGTH}), encode(substr(${bytes}, 1, ${PREVIEW_LENGTH}), 'base64')`;
  const columns = `_partition, _offset, _timestamp::BIGINT AS _time, ${start("_key")}, ${start("_value")}`;
  type Text = string | null;
  type Row = [number, number, number | string, Text, Text, Text, Text];
  const { rows, done } = await runQuery<Row>(select(columns, log, condition), signal);
  const bytes = (text: Text, base64: Text): Bytes => text ?? (base64 === null ? null : { base64 });
  const records = rows.map(([partition, offset, time, key, keyBytes, value, valueBytes]) => ({
    partition,
    offset,
    timestamp: Number(time),
    key: bytes(key, keyBytes),
    value: bytes(value, valueBytes),
  }));
  return { condition, records, warnings: done?.warnings };
}

export function RecordSearch({ log }: { log: LogSummary }): VNode {
  const { running, error, start } = useQueryWork();
  const [last, setLast] = useState<Found>();
  const where = parameter("where");
  const found = last?.condition === where ? last : undefined;
  const run = (field: Fields): void =>
    start(async (signal) => {
      const condition = field("where");
      setLast(undefined);
      change({ where: condition });
      setLast(await search(log.name, condition, signal));
    });
  return (
    <div class="card">
      <header>
        <form key={where} class="row condition" onSubmit={onSubmit(run)}>
          <input
            name="where"
            class="mono"
            aria-label="Condition"
            placeholder="Condition"
            required
            autocomplete="off"
            defaultValue={where}
          />
          <button type="submit">Search</button>
          {running && (
            <button type="button" onClick={() => running.abort()}>
              Cancel
            </button>
          )}
        </form>
      </header>
      <Failure error={error} />
      <Warnings texts={found?.warnings} />
      {found && <RecordTable records={found.records} empty="The condition holds for no record." />}
      {found && (
        <footer>
          <span>
            {found.records.length === RECORDS_MAX && "Only the newest "}
            {count(found.records.length, "record")}
          </span>
          <a href={path`#/sql?query=${select("*", log.name, found.condition)}`}>Open as a query</a>
        </footer>
      )}
      {!found && (
        <Empty
          text={
            running
              ? "Searching…"
              : "Enter a condition of SQL on the log's columns, or one such as `_value LIKE '%error%'` or `_value ->> 'city' = 'Oslo'`."
          }
        />
      )}
    </div>
  );
}
