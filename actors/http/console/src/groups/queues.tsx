// The queues and the settings of a share group.

import type { VNode } from "preact";
import type { ShareGroup } from "../api/documents";
import { path, request } from "../api/requests";
import { closeDialog, DialogButton, Form } from "../parts/forms";
import { Card } from "../parts/layout";
import { Table } from "../parts/table";
import { sum, visible, whole } from "../text/format";

type DiscardedKind = "waiting" | "delayed" | "dead";

/** The records that a reset or a deletion takes from a queue. */
export type Discarded = Record<DiscardedKind, number> & { is_upper_bound?: boolean };

/** It is empty if nothing is discarded. */
export function discardedText(partitions: Discarded[]): string {
  const total = (kind: DiscardedKind): number => sum(partitions.map((one) => one[kind]));
  const [waiting, delayed, dead] = [total("waiting"), total("delayed"), total("dead")];
  const bound = partitions.some((one) => one.is_upper_bound) ? "at most " : "";
  return waiting + delayed + dead
    ? `${bound}${whole(waiting)} waiting, ${whole(delayed)} delayed and ${whole(dead)} dead records`
    : "";
}

/** What the deletion of a share group discards. */
export function lostWithGroup({ partitions }: ShareGroup): string {
  const lost = discardedText(
    partitions.map(({ waiting, locked, delayed, dead, dying }) => ({
      waiting: (waiting ?? 0) + locked,
      delayed,
      dead: dead + dying,
    })),
  );
  const bound = partitions.some(({ waiting }) => waiting === null) ? "at least " : "";
  return `its settings, its offsets${lost && `, and ${bound}${lost}`}`;
}

/** The counts of locked and expired records depend on the partition's leader. */
const isAvailable = ({ waiting, needs_reset }: ShareGroup["partitions"][number]): boolean =>
  waiting !== null || Boolean(needs_reset);

export function Queues({ partitions, settings, settings_hidden }: ShareGroup): VNode {
  const problems = partitions.filter(({ problem }) => problem);
  return (
    <>
      {problems.length > 0 && (
        <Card title="Problems">
          <Table
            rows={problems}
            empty=""
            columns={[
              { title: "Partition", cell: ({ log, partition }) => visible(`${log}/${partition}`) },
              { title: "Problem", kind: "wrapped", cell: ({ problem }) => visible(problem ?? "", 1_000) },
            ]}
          />
        </Card>
      )}
      <Card title="Queues">
        <Table
          rows={partitions}
          empty="No worker has asked for a record yet."
          columns={[
            {
              title: "Log",
              kind: "wide",
              cell: ({ log, partition, start }) => (
                <a href={path`#/logs/${log}?partitions=${partition}&from=${start}`}>{visible(log)}</a>
              ),
            },
            { title: "Partition", number: (one) => one.partition },
            { title: "Waiting", number: (one) => one.waiting },
            { title: "Locked", number: (one) => (isAvailable(one) ? one.locked : null) },
            { title: "Delayed", number: (one) => one.delayed },
            { title: "Dead", number: (one) => one.dead + one.dying },
            { title: "Dropped", number: (one) => one.dropped },
            { title: "Expired", number: (one) => (isAvailable(one) ? one.expired : null) },
            { title: "Oldest in s", number: ({ oldest_age_ms: ms }) => ms && Math.floor(ms / 1_000) },
          ]}
        />
      </Card>
      <Card title="Settings">
        <Table
          rows={Object.entries(settings)}
          empty={
            settings_hidden
              ? "You need the right `describe-configs` on this group to see its settings."
              : "All settings have their defaults."
          }
          columns={[
            { title: "Setting", kind: "wide", cell: ([key]) => visible(key) },
            { title: "Value", cell: ([, value]) => visible(value) },
          ]}
        />
      </Card>
    </>
  );
}

export function RetryButton({ group, onRetry }: { group: ShareGroup; onRetry: () => void }): VNode | null {
  const dead = sum(group.partitions.map((one) => one.dead));
  const retry = (): Promise<void> =>
    request(path`groups/${group.name}/retry`, { body: {} }).then(closeDialog).then(onRetry);
  return dead ? (
    <DialogButton title="Retry dead records">
      <Form action="Retry" run={retry}>
        <p>This group offers its dead records again, each with all attempts. It has {dead}.</p>
      </Form>
    </DialogButton>
  ) : null;
}
