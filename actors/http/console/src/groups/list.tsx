// All consumer groups and share groups.

import type { VNode } from "preact";
import type { GroupSummary } from "../api/documents";
import { pollDelayMs, useDocument, usePolled } from "../api/polling";
import { DOWNLOAD_LIMITS, runQuery } from "../api/queries";
import { path } from "../api/requests";
import { Filter, filtered, unlessFiltered } from "../parts/forms";
import { Page, State } from "../parts/layout";
import { Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { sum, visible } from "../text/format";

const LAGS =
  "SELECT group_name, count(*), CASE WHEN count(lag) = count(*) THEN sum(lag) END FROM " +
  "(SELECT group_name, lag FROM sys.group_offsets UNION ALL SELECT group_name, waiting FROM sys.share_partitions) GROUP BY 1";

export function GroupList(): VNode {
  const list = useDocument<{ groups: GroupSummary[] }>(
    "groups",
    ({ groups }) => 2 * pollDelayMs(groups.length),
  );
  const result = usePolled(
    LAGS,
    (signal) => runQuery<[string, number, number | null]>(LAGS, signal, DOWNLOAD_LIMITS),
    ({ rows }) => 2 * pollDelayMs(sum(rows.map(([, offsets]) => offsets))),
  );
  const lags = new Map(result.error ? [] : result.data?.rows.map(([name, , lag]) => [name, lag]));
  return (
    <Page title="Groups" actions={<Filter label="Filter groups" />}>
      <Loaded from={list}>
        {({ groups }) => (
          <div class="card">
            <Table
              rows={filtered(groups, ({ name }) => name)}
              empty={unlessFiltered(
                "There is no group that you may see. A group appears when a Kafka consumer with a `group.id` joins it.",
              )}
              columns={[
                {
                  title: "Name",
                  kind: "wide",
                  cell: ({ name }) => <a href={path`#/groups/${name}`}>{visible(name)}</a>,
                },
                { title: "State", cell: ({ state }) => <State state={state} /> },
                { title: "Protocol", cell: (group) => group.group_type },
                { title: "Members", number: (group) => group.member_count },
                { title: "Lag", number: ({ name }) => lags.get(name) },
              ]}
            />
          </div>
        )}
      </Loaded>
    </Page>
  );
}
