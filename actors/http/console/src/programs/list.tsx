// All programs, and the triggers of programs and of Rust code.

import type { VNode } from "preact";
import type { Program, Trigger } from "../api/documents";
import { pollDelayMs, useDocument } from "../api/polling";
import { path } from "../api/requests";
import { Card, Page, State } from "../parts/layout";
import { Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { size, sum, visible } from "../text/format";

export function SilentNodes({ names }: { names: string[] }): VNode | null {
  return names.length ? (
    <p class="notice warning">
      No answer from {visible([...new Set(names)].join(", "))}. The figures and the output are incomplete.
    </p>
  ) : null;
}

export function Triggers({ triggers }: { triggers: Trigger[] }): VNode {
  return (
    <Card title="Triggers">
      <Table
        rows={triggers}
        pageRows={12}
        empty="There are no triggers. A program follows a log with `deftrigger`."
        columns={[
          {
            title: "Name",
            cell: ({ program, name }) => (
              <>
                <small>{visible(program)}</small> {visible(name)}
              </>
            ),
          },
          {
            title: "Partition",
            cell: ({ log, partition }) => (
              <a href={path`#/logs/${log}?partitions=${partition}`}>
                {log}/{partition}
              </a>
            ),
          },
          { title: "Node", cell: ({ node }) => node },
          { title: "State", cell: ({ state }) => <State state={state} /> },
          { title: "Lag", number: ({ lag }) => lag },
          {
            title: "Error",
            kind: "wrapped",
            cell: ({ error }) => <span class="error">{visible(error ?? "", 2_000)}</span>,
          },
        ]}
      />
    </Card>
  );
}

export function ProgramList(): VNode {
  const list = useDocument<{ programs: Program[] }>(
    "programs",
    ({ programs }) => 2 * pollDelayMs(sum(programs.map(({ triggers }) => triggers.length))),
  );
  const all = useDocument<{ triggers: Trigger[] }>(
    "triggers",
    ({ triggers }) => 2 * pollDelayMs(triggers.length),
  );
  return (
    <Page title="Programs">
      <SilentNodes names={list.data?.programs.flatMap((one) => one.silent_nodes ?? []) ?? []} />
      <Loaded from={list}>
        {({ programs }) => (
          <div class="card">
            <Table
              rows={programs}
              empty="There is no program that you may see. Deploy one with `pyralog batuta deploy FILE`."
              columns={[
                {
                  title: "Name",
                  kind: "wide",
                  cell: ({ name }) => <a href={path`#/programs/${name}`}>{visible(name)}</a>,
                },
                { title: "State", cell: ({ state }) => <State state={state} /> },
                { title: "Version", number: (one) => one.version },
                { title: "Processes", number: (one) => one.processes },
                { title: "Memory", number: (one) => one.memory_bytes, format: size },
                { title: "Faults", number: (one) => one.faults },
              ]}
            />
          </div>
        )}
      </Loaded>
      <Loaded from={all}>{({ triggers }) => <Triggers triggers={triggers} />}</Loaded>
    </Page>
  );
}
