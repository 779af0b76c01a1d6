// The mirrors: the progress of their logs, and the groups that can move.

import type { VNode } from "preact";
import { pollDelayMs, useDocument } from "../api/polling";
import { path } from "../api/requests";
import { Card, Facts, Page, State } from "../parts/layout";
import { Empty, Loaded, Message } from "../parts/states";
import { Table } from "../parts/table";
import { sentence, sum, visible, whole } from "../text/format";
import type { Mirror, MirroredLog } from "./documents";

/** Each request for the groups reaches the source. */
const GROUPS_DELAY_MS = 5000;

/** A log that has stopped names that cause, also if other partitions only wait. */
function errorOf({ partitions }: Mirror, log: MirroredLog): string {
  const failed = partitions.find((one) => one.log === log.name && one.state === log.state && one.error);
  return failed ? `Partition ${failed.partition}: ${failed.error}` : "";
}

function Groups({ name }: Mirror): VNode {
  const state = useDocument<Mirror>(path`mirrors/${name}`, () => GROUPS_DELAY_MS);
  return (
    <Card title={`Groups of ${name}`}>
      <Loaded from={state}>
        {({ groups, problems }) => (
          <Table
            rows={groups}
            empty={visible(
              problems.find((one) => one.includes("groups")) ??
                "No group of the source has offsets in these logs.",
            )}
            columns={[
              { title: "Group", cell: (one) => visible(one.name) },
              { title: "State", cell: (one) => <State state={one.state} /> },
              { title: "Why", kind: "wrapped", cell: (one) => visible(one.reason) },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function OneMirror({ mirror }: { mirror: Mirror }): VNode {
  return (
    <>
      {mirror.problems.map((problem) => (
        <div key={problem} class="notice bad" role="alert">
          <Message text={sentence(problem)} />
        </div>
      ))}
      <Facts
        facts={{
          Mirror: mirror.name,
          State: <State state={mirror.state} />,
          Source: visible(mirror.source_cluster),
        }}
      />
      <Card title={`Logs of ${mirror.name}`}>
        <Table
          rows={mirror.logs}
          empty="No topic matches yet."
          columns={[
            { title: "Log", cell: ({ name }) => <a href={path`#/logs/${name}`}>{name}</a> },
            { title: "State", cell: (one) => <State state={one.state} /> },
            { title: "Partitions", number: (one) => one.partitions },
            { title: "Copied", cell: (one) => (one.percent === null ? "–" : `${one.percent} %`) },
            { title: "Lag", number: (one) => one.lag },
            { title: "Behind", cell: (one) => (one.lag_ms === null ? "–" : `${whole(one.lag_ms / 1000)} s`) },
            { title: "Error", kind: "wrapped", cell: (one) => <Message text={errorOf(mirror, one)} /> },
          ]}
        />
      </Card>
      {mirror.state === "running" && <Groups {...mirror} />}
    </>
  );
}

export function MirrorView(): VNode {
  const state = useDocument<{ mirrors: Mirror[] }>("mirrors", ({ mirrors }) =>
    pollDelayMs(sum(mirrors.map((one) => one.partitions.length))),
  );
  return (
    <Page title="Mirrors">
      <Loaded from={state}>
        {({ mirrors }) =>
          mirrors.length ? (
            mirrors.map((mirror) => <OneMirror key={mirror.name} mirror={mirror} />)
          ) : (
            <Empty text="The cluster has no mirror. `pyralog mirror create` copies topics from Kafka." />
          )
        }
      </Loaded>
    </Page>
  );
}
