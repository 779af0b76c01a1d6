// One consumer group or share group.

import type { VNode } from "preact";
import { go } from "../address";
import type { Group } from "../api/documents";
import { pollDelayMs, usePolled } from "../api/polling";
import { path, request } from "../api/requests";
import { Chart, type Point, withSample } from "../parts/chart";
import { DeleteButton, DialogButton } from "../parts/forms";
import { Card, Facts, Page, State } from "../parts/layout";
import { Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { short, sum, visible } from "../text/format";
import { lostWithGroup, Queues, RetryButton } from "./queues";
import { ResetForm } from "./reset";

interface Observed extends Group {
  lags: Point[];
}

function Details({ state, group_type, members, offsets, share, lags }: Observed): VNode {
  return (
    <>
      <Facts facts={{ State: <State state={state} />, Protocol: group_type, Members: members.length }} />
      <div class="card">
        <Chart
          labels={[share ? "Waiting records" : "Lag in records"]}
          points={lags}
          format={short}
          height={150}
          x="live"
        />
      </div>
      <Card title="Members">
        <Table
          rows={members}
          empty={
            share
              ? "No Kafka client is connected. Workers over HTTP are no members."
              : "No consumer is connected. Start one with this `group.id`."
          }
          columns={[
            { title: "Client", cell: (one) => visible(one.client_id) },
            { title: "Host", cell: (one) => visible(one.client_host) },
            { title: "Member", cell: (one) => visible(one.member) },
            {
              title: "Partitions",
              kind: "wrapped",
              cell: ({ assigned }) =>
                visible(assigned.map(({ log, partitions }) => `${log}: ${partitions.join(", ")}`).join("; ")),
            },
          ]}
        />
      </Card>
      {share ? (
        <Queues {...share} />
      ) : (
        <Card title="Offsets">
          <Table
            rows={offsets}
            empty="The group has committed no offset."
            columns={[
              {
                title: "Log",
                kind: "wide",
                cell: ({ log, partition, committed }) => (
                  <a href={path`#/logs/${log}?partitions=${partition}&from=${Math.max(committed ?? 0, 0)}`}>
                    {visible(log)}
                  </a>
                ),
              },
              { title: "Partition", number: (one) => one.partition },
              { title: "Committed", number: (one) => one.committed },
              { title: "End", number: (one) => one.end },
              { title: "Lag", number: (one) => one.lag },
              { title: "Expired unread, at most", number: (one) => one.expired_max },
            ]}
          />
        </Card>
      )}
    </>
  );
}

export function GroupView({ name }: { name: string }): VNode {
  const address = path`groups/${name}`;
  const observe = async (signal: AbortSignal, earlier?: Observed): Promise<Observed> => {
    const group = await request<Group>(address, { signal });
    const lags =
      group.share?.partitions.map(({ waiting }) => waiting) ??
      group.offsets.filter(({ committed }) => committed !== null).map(({ lag }) => lag);
    return {
      ...group,
      lags: withSample(earlier?.lags ?? [], [lags.length && !lags.includes(null) ? sum(lags) : null]),
    };
  };
  const polled = usePolled(address, observe, ({ offsets, share }) =>
    pollDelayMs((share?.partitions ?? offsets).length),
  );
  const remove = (): Promise<void> => request(address, { method: "DELETE" }).then(() => go("#/groups"));
  const actions = polled.data && (
    <>
      <DeleteButton
        noun="group"
        name={name}
        loses={polled.data.share ? lostWithGroup(polled.data.share) : "its offsets"}
        run={remove}
      />
      {polled.data.share && <RetryButton group={polled.data.share} onRetry={polled.refresh} />}
      <DialogButton title="Reset offsets" isPrimary>
        <ResetForm group={polled.data} onReset={polled.refresh} />
      </DialogButton>
    </>
  );
  return (
    <Page title={name} parent="Groups" actions={actions}>
      <Loaded from={polled}>{(group) => <Details {...group} />}</Loaded>
    </Page>
  );
}
