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

function RecordDetails({ stored, decoded }: { stored: LogRecord; decoded?: LogRecord }): VNode {
  const { partition, offset, timestamp, scarab_id, key, value, headers = [] } = stored;
  const jsonOf = (part: "key" | "value"): string | undefined => {
    const json = decoded?.[part];
    return typeof json === "string" && json !== stored[part] ? json : undefined;
  };
  return (
    <>
      <Facts
        facts={{
          Partition: partition,
          Offset: offset,
          "Time (UTC)": time(timestamp),
          "Scarab id": scarab_id,
          "Not decoded": decoded?.decode_error && visible(decoded.decode_error),
        }}
      />
      {key !== null && <ValueCard title="Key" value={key} decoded={jsonOf("key")} />}
      {value === null ? (
        <Empty text="This record is a tombstone. It has no value." />
      ) : (
        <ValueCard title="Value" value={value} decoded={jsonOf("value")} />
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
  const address = path`logs/${log}/records?partition=${partition}&from=${offset}&limit=1&until_end=true`;
  const read = async (from: string, signal: AbortSignal): Promise<LogRecord | undefined> =>
    (await requestLines<LogRecord>(from, { signal })).find((record) => placeOf(record) === place);
  const found = usePolled(
    address,
    (signal) => Promise.all([read(address, signal), read(`${address}&decode=true`, signal)]),
    ONCE,
  );
  return (
    <Loaded from={found}>
      {([stored, decoded]) =>
        stored ? (
          <RecordDetails stored={stored} decoded={decoded} />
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
