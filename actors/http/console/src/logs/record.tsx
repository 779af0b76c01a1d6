// A table of records, and the panel that shows one of them whole.

import type { VNode } from "preact";
import { change, parameter, withChanges } from "../address";
import type { LogRecord } from "../api/documents";
import { ONCE, usePolled } from "../api/polling";
import { path, requestLines } from "../api/requests";
import { Dialog } from "../parts/forms";
import { Card, Facts } from "../parts/layout";
import { Empty, Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { Preview, ValueCard } from "../parts/values";
import { time, visible } from "../text/format";

const HEADER_LENGTH_MAX = 16_000;
const placeOf = ({ partition, offset }: LogRecord): string => `${partition}-${offset}`;

export function RecordTable({ records, empty }: { records: LogRecord[]; empty: string }): VNode {
  return (
    <Table
      rows={records}
      rowKey={placeOf}
      layout="records"
      empty={empty}
      columns={[
        {
          title: "Time (UTC)",
          cell: (record) => (
            <a class="row-link" href={withChanges({ record: placeOf(record) })}>
              {time(record.timestamp)}
            </a>
          ),
        },
        { title: "Partition", kind: "number", cell: ({ partition }) => partition },
        { title: "Offset", kind: "number", cell: ({ offset }) => offset },
        { title: "Key", cell: ({ key }) => <Preview value={key} /> },
        { title: "Value", kind: "wide", cell: ({ value }) => <Preview value={value} missing="tombstone" /> },
      ]}
    />
  );
}

function RecordDetails({
  partition,
  offset,
  timestamp,
  scarab_id,
  key,
  value,
  headers = [],
  decoded,
  decode_error,
}: LogRecord): VNode {
  return (
    <>
      <Facts
        facts={{
          Partition: partition,
          Offset: offset,
          "Time (UTC)": time(timestamp),
          "Scarab id": scarab_id,
          "Not decoded": decode_error && visible(decode_error),
        }}
      />
      {key !== null && <ValueCard title="Key" value={key} />}
      {value === null ? (
        <Empty text="This record is a tombstone. It has no value." />
      ) : (
        <ValueCard title={decoded ? "Value, decoded with its schema" : "Value"} value={value} />
      )}
      {headers.length > 0 && (
        <Card title="Headers">
          <Table
            rows={headers}
            empty=""
            columns={[
              { title: "Name", cell: (header) => <Preview value={header.key} /> },
              {
                title: "Value",
                kind: "wrapped",
                cell: (header) =>
                  typeof header.value === "string" ? (
                    <span class="mono">{visible(header.value, HEADER_LENGTH_MAX)}</span>
                  ) : (
                    <Preview value={header.value} />
                  ),
              },
            ]}
          />
        </Card>
      )}
    </>
  );
}

function LoadedRecord({ log, place }: { log: string; place: string }): VNode {
  const [partition = "", offset = ""] = place.split("-");
  const address = path`logs/${log}/records?partition=${partition}&from=${offset}&limit=1&until_end=true&decode=true`;
  const found = usePolled(address, (signal) => requestLines<LogRecord>(address, { signal }), ONCE);
  return (
    <Loaded from={found}>
      {([record]) =>
        record && placeOf(record) === place ? (
          <RecordDetails {...record} />
        ) : (
          <Empty text="This offset has no committed record. It was compacted or aborted, or it waits for an open transaction." />
        )
      }
    </Loaded>
  );
}

export function RecordPanel({ log }: { log: string }): VNode | null {
  const place = parameter("record");
  return place ? (
    <Dialog title="Record" isPanel onClose={() => change({ record: undefined })}>
      <LoadedRecord log={log} place={place} />
    </Dialog>
  ) : null;
}
