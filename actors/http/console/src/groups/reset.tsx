// Resets the offsets of a group. The user sees the new offsets first.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Group } from "../api/documents";
import { path, request } from "../api/requests";
import { closeDialog, type Fields, Form } from "../parts/forms";
import { Empty } from "../parts/states";
import { Table } from "../parts/table";
import { parseTime } from "../text/format";
import { type Discarded, discardedText } from "./queues";

interface Preview {
  body: { log: string };
  partitions: { partition: number; before: number | null; after: number; discarded?: Discarded }[];
}

const focus = (element: HTMLElement | null): void => element?.focus();

function target(kind: string, value: string): unknown {
  if (kind === "time") return { timestamp: parseTime(value) };
  return kind === "offset" ? Number(value) : kind;
}

export function ResetForm({ group, onReset }: { group: Group; onReset: () => void }): VNode {
  const [kind, setKind] = useState("earliest");
  const [preview, setPreview] = useState<Preview>();
  const address = path`groups/${group.name}/offsets`;
  if (group.members.length)
    return <Empty text="Stop the consumers of this group first. They would overwrite the new offsets." />;
  if (preview) {
    const lost = discardedText(preview.partitions.flatMap(({ discarded }) => discarded ?? []));
    return (
      <Form
        key="confirm"
        action="Reset"
        destroys
        run={() => request(address, { body: preview.body }).then(closeDialog).then(onReset)}
      >
        <p ref={focus} tabIndex={-1}>
          The group will skip records of <code>{preview.body.log}</code>, or read them again. Its current
          offsets are not kept.
          {lost && <strong>{` It discards ${lost}.`}</strong>}
          {kind !== "earliest" &&
            " A reset to the end also skips the records that arrive before you confirm."}
        </p>
        <div class="card">
          <Table
            rows={preview.partitions}
            pageRows={8}
            empty="No offset changes."
            columns={[
              { title: "Partition", number: (one) => one.partition },
              { title: "Now", number: (one) => one.before },
              { title: "After the reset", number: (one) => one.after },
            ]}
          />
        </div>
      </Form>
    );
  }
  const plan = async (field: Fields): Promise<void> => {
    const body = {
      log: field("log"),
      partitions: field("partition") ? [Number(field("partition"))] : undefined,
      to: target(kind, field("value")),
    };
    setPreview({ ...(await request<Preview>(address, { body: { ...body, dry_run: true } })), body });
  };
  return (
    <Form action="Preview" run={plan}>
      <div class="pair">
        <label>
          Log
          <select name="log" required>
            {[...new Set((group.share?.partitions ?? group.offsets).map(({ log }) => log))].map((log) => (
              <option key={log}>{log}</option>
            ))}
          </select>
        </label>
        <label>
          Partition
          <input name="partition" type="number" min={0} placeholder="all" />
        </label>
      </div>
      <label>
        Move to
        <select value={kind} onChange={(event) => setKind(event.currentTarget.value)}>
          <option value="earliest">the oldest record</option>
          <option value="latest">the end</option>
          <option value="offset">an offset</option>
          <option value="time">a time</option>
        </select>
      </label>
      {kind === "offset" && (
        <label>
          Offset
          <input name="value" type="number" min={0} required />
        </label>
      )}
      {kind === "time" && (
        <label>
          Time (UTC)
          <input name="value" type="datetime-local" step={1} required />
        </label>
      )}
    </Form>
  );
}
