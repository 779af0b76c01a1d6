// What the Obelisks give out: counters, leases and the lanes of ids.

import type { VNode } from "preact";
import { parameter, queryString, withChanges } from "../address";
import { pollDelayMs, useDocument, usePolled } from "../api/polling";
import { path, request } from "../api/requests";
import { Badge, Card, Page } from "../parts/layout";
import { Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { time, visible, whole } from "../text/format";
import type { Counter, CounterList, LaneList, LeaseList } from "./documents";

/** Each value takes a request to an Obelisk. */
const COUNTERS_SHOWN = 20;

/** The parameter `name` of the address has the item after which the page begins. */
function PageLinks({ name, next }: { name: string; next?: string | null }): VNode {
  return (
    <>
      {parameter(name) && <a href={withChanges({ [name]: undefined })}>First {name}</a>}
      {next && <a href={withChanges({ [name]: next })}>More {name}</a>}
    </>
  );
}

async function loadCounters(after: string | undefined, signal: AbortSignal): Promise<CounterList> {
  const all = await request<CounterList>(`counters${queryString({ after })}`, { signal });
  const shown = all.counters.slice(0, COUNTERS_SHOWN);
  const describe = ({ name }: Counter): Promise<Counter> => request(path`counters/${name}`, { signal });
  return {
    counters: await Promise.all(shown.map(describe)),
    next: all.counters.length > shown.length ? shown.at(-1)?.number : null,
  };
}

function Counters(): VNode {
  const after = parameter("counters");
  const list = usePolled(
    String(after),
    (signal) => loadCounters(after, signal),
    ({ counters }) => pollDelayMs(100 * counters.length),
  );
  return (
    <Card title="Counters" actions={<PageLinks name="counters" next={list.data?.next} />}>
      <Loaded from={list}>
        {({ counters }) => (
          <Table
            rows={counters}
            empty="There is no counter that you may see. `pyralog counter create` makes one."
            columns={[
              { title: "Counter", cell: ({ name }) => visible(name) },
              { title: "Mode", cell: ({ mode }) => <Badge>{mode}</Badge> },
              { title: "Value", kind: "number", cell: ({ value }) => value },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Leases(): VNode {
  const address = `leases${queryString({ after: parameter("leases") })}`;
  const list = useDocument<LeaseList>(address, ({ leases }) => pollDelayMs(leases.length));
  return (
    <Card title="Leases" actions={<PageLinks name="leases" next={list.data?.next} />}>
      <Loaded from={list}>
        {({ leases }) => (
          <Table
            rows={leases}
            empty="No lease that you may see is held. `pyralog lease acquire` takes one."
            columns={[
              { title: "Lease", cell: ({ name }) => visible(name) },
              { title: "Fencing token", kind: "number", cell: ({ fence }) => fence },
              {
                title: "Seconds left",
                number: ({ remaining_ms }) => Math.ceil(remaining_ms / 1_000),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Lanes(): VNode {
  const list = useDocument<LaneList>("lanes", ({ lanes }) => 5 * pollDelayMs(lanes.length));
  return (
    <Card title="Id lanes">
      <Loaded from={list}>
        {({ lanes }) => (
          <Table
            rows={lanes}
            empty="No node has a lane. Check the Obelisks with `pyralog status`."
            columns={[
              { title: "Lane", kind: "number", cell: ({ lane }) => whole(lane) },
              { title: "Node", cell: ({ node }) => visible(node ?? "a removed node") },
              { title: "Leased until (UTC)", cell: ({ until_ms }) => time(until_ms) },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function CoordinationView(): VNode {
  return (
    <Page title="Coordination">
      <Counters />
      <Leases />
      <Lanes />
    </Page>
  );
}
