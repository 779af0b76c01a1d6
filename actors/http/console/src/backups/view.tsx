// What the bucket has: the uploads of each log, and the restore points of each cluster.

import type { VNode } from "preact";
import { ONCE, pollDelayMs, useDocument, usePolled } from "../api/polling";
import { path, request } from "../api/requests";
import { Badge, Card, Facts, Page } from "../parts/layout";
import { Empty, Loaded, Message } from "../parts/states";
import { Table } from "../parts/table";
import { duration, sentence, size, sum, time, visible, whole } from "../text/format";
import type { Backup, ClusterBackup, PartitionBackup } from "./documents";

const timeOrDash = (unixMs?: number | null): string => (unixMs == null ? "–" : time(unixMs));
/** A sum without some partitions would be misleading. */
const total = (values: (number | null)[]): number | null => (values.includes(null) ? null : sum(values));
const waiting = ({ end, uploaded_end }: PartitionBackup): number | null =>
  end === null || uploaded_end === null || uploaded_end > end ? null : end - uploaded_end;

function longestWaitMs(partitions: PartitionBackup[]): number | null {
  const known = partitions.flatMap((one) => one.lag_ms ?? []);
  return known.length ? known.reduce((longest, next) => Math.max(longest, next)) : null;
}

function kindOf(partitions: PartitionBackup[]): string {
  const percents = total(partitions.map((one) => one.restore_percent));
  if (percents !== null) return `${whole(percents / partitions.length)} % restored`;
  return partitions[0]?.tiered ? "tiered" : "backup";
}

function Uploads({ partitions }: Backup): VNode {
  return (
    <Card title="Uploads">
      <Table
        rows={[...Map.groupBy(partitions, (one) => one.log)]}
        empty="No log is backed up."
        columns={[
          { title: "Log", cell: ([log]) => <a href={path`#/logs/${log}`}>{log}</a> },
          { title: "Kind", cell: ([, all]) => <Badge>{kindOf(all)}</Badge> },
          { title: "Size", number: ([, all]) => total(all.map((one) => one.bytes)), format: size },
          { title: "Waiting records", number: ([, all]) => total(all.map(waiting)) },
          { title: "Oldest has waited", number: ([, all]) => longestWaitMs(all), format: duration },
          {
            title: "Error",
            kind: "wrapped",
            cell: ([, all]) => <Message text={all.find((one) => one.error)?.error?.message ?? ""} />,
          },
        ]}
      />
    </Card>
  );
}

function ExcludedLogs({ excluded_logs }: Backup): VNode | null {
  return excluded_logs.length ? (
    <Card title="Logs without a backup">
      <Table
        rows={excluded_logs}
        empty=""
        columns={[
          { title: "Log", cell: ({ log }) => <a href={path`#/logs/${log}`}>{log}</a> },
          {
            title: "Cause",
            kind: "wide",
            cell: ({ setting, iceberg }) =>
              iceberg ? `${setting}; its Iceberg table still goes to the bucket` : setting,
          },
        ]}
      />
    </Card>
  ) : null;
}

/** The store bills each listing, so only a new point loads the list again. */
function RestorePoints({ restore_point }: Backup): VNode {
  const list = usePolled(
    String(restore_point?.time_ms),
    (signal) => request<{ clusters: ClusterBackup[] }>("backup/clusters", { signal }),
    ONCE,
  );
  return (
    <Card title="Restore points">
      <Loaded from={list}>
        {({ clusters }) => (
          <Table
            rows={clusters}
            empty="The bucket has no backup."
            columns={[
              { title: "Cluster", cell: (one) => `${one.cluster}${one.here ? " (this cluster)" : ""}` },
              { title: "Points", number: (one) => one.restore_points?.count },
              { title: "First", cell: (one) => timeOrDash(one.restore_points?.first_ms) },
              { title: "Last", cell: (one) => timeOrDash(one.restore_points?.last_ms) },
              { title: "Logs", number: (one) => one.logs.length },
              { title: "Deleted logs", kind: "wrapped", cell: (one) => visible(one.deleted_logs.join(", ")) },
              { title: "Error", kind: "wrapped", cell: (one) => <Message text={one.error?.message ?? ""} /> },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Summary({ url, errors, restore_point: point }: Backup): VNode {
  return (
    <>
      {errors.map(({ message }) => (
        <div key={message} class="notice bad" role="alert">
          <Message text={sentence(message)} />
        </div>
      ))}
      <Facts
        facts={{
          Bucket: url && visible(url),
          "Last restore point": timeOrDash(point?.time_ms),
          "The next point waits for": point?.obstacle && <Message text={point.obstacle.message} />,
        }}
      />
    </>
  );
}

export function BackupView(): VNode {
  const state = useDocument<Backup>("backup", ({ partitions }) => 2 * pollDelayMs(partitions.length));
  return (
    <Page title="Backups">
      <Loaded from={state}>
        {(backup) =>
          backup.url === null && !backup.partitions.length ? (
            <Empty text="The cluster has no backup. Start the Pyramids with `tier_url`." />
          ) : (
            <>
              <Summary {...backup} />
              <ExcludedLogs {...backup} />
              <Uploads {...backup} />
              <RestorePoints {...backup} />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}
