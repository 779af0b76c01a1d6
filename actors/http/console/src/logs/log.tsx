// One log: its tabs and its actions.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { go } from "../address";
import type { LogDescription } from "../api/documents";
import { pollDelayMs, useDocument } from "../api/polling";
import { sqlName } from "../api/queries";
import { ApiError, path, request, requestLines } from "../api/requests";
import {
  closeDialog,
  DeleteButton,
  DialogButton,
  type Fields,
  Form,
  optionalNumber,
  pairs,
} from "../parts/forms";
import { Page, Tabs } from "../parts/layout";
import { Empty, Loaded } from "../parts/states";
import { Warnings } from "../sql/result";
import { Partitions, Settings, Summary } from "./description";
import { KeyVersions } from "./keys";
import { useLogs } from "./list";
import { RecordPanel } from "./record";
import { Records } from "./records";
import { RecordSearch } from "./search";

const TABS = [
  { id: "records", label: "Records", Content: Records },
  { id: "search", label: "Search", Content: RecordSearch },
  { id: "keys", label: "Find a key", Content: KeyVersions },
  { id: "partitions", label: "Partitions", Content: Partitions },
  { id: "settings", label: "Settings", Content: Settings },
] as const;

interface Appended {
  partition: number;
  last_offset: number;
}

function AppendButton({ name, onAppended }: { name: string; onAppended: (place: Appended) => void }): VNode {
  const append = async (field: Fields): Promise<void> => {
    const headers = pairs(field("headers")).map(([key, value]) => ({ key, value }));
    const body = {
      key: field("key") || null,
      value: field("value"),
      partition: optionalNumber(field("partition")),
      headers,
    };
    const place = (await requestLines<{ partitions?: Appended[] }>(path`logs/${name}/records`, { body })).at(
      -1,
    )?.partitions?.[0];
    if (!place) throw new ApiError("no-response", "the node has not confirmed the record");
    closeDialog();
    onAppended(place);
  };
  return (
    <DialogButton title="Append record" isPrimary>
      <Form action="Append" run={append}>
        <div class="pair">
          <label>
            Key (optional)
            <input name="key" autocomplete="off" />
          </label>
          <label>
            Partition
            <input name="partition" type="number" min={0} placeholder="by key" />
          </label>
        </div>
        <label>
          Value
          <textarea name="value" rows={6} />
        </label>
        <label>
          Headers, one per line (optional)
          <textarea name="headers" placeholder="source=console" />
        </label>
      </Form>
    </DialogButton>
  );
}

export function LogView({ name, tab }: { name: string; tab?: string }): VNode {
  const list = useLogs();
  const description = useDocument<LogDescription>(
    path`logs/${name}`,
    ({ partitions }) => 2 * pollDelayMs(partitions.length),
  );
  const [appended, setAppended] = useState<Appended>();
  const [deletionWarning, setDeletionWarning] = useState<string>();
  const log = list.data?.logs.find((one) => one.name === name);
  const { label, Content } = TABS.find(({ id }) => id === tab) ?? TABS[0];
  const remove = async (): Promise<void> => {
    const { warning } = await request<{ warning?: string }>(path`logs/${name}`, { method: "DELETE" });
    if (!warning) return go("#/logs");
    closeDialog();
    setDeletionWarning(warning);
    list.refresh();
  };
  const actions = log && (
    <>
      <a class="button" href={path`#/sql?query=${`SELECT * FROM ${sqlName(name)} LIMIT 100`}`}>
        Query
      </a>
      {!log.internal && (
        <>
          <DeleteButton noun="log" name={name} loses="all its records" run={remove} />
          <AppendButton name={name} onAppended={setAppended} />
        </>
      )}
    </>
  );
  return (
    <Page title={name} parent="Logs" actions={actions}>
      {deletionWarning && <Warnings texts={[deletionWarning]} />}
      {appended && (
        <p class="notice good" role="status">
          The record has offset {appended.last_offset} in partition {appended.partition}.
        </p>
      )}
      <Loaded from={list}>
        {() =>
          log ? (
            <>
              <Warnings texts={description.data?.warnings} />
              <Summary log={log} description={description} />
              <Tabs
                current={label}
                links={Object.fromEntries(TABS.map((one) => [one.label, path`#/logs/${name}/${one.id}`]))}
              />
              <Content key={JSON.stringify([log.number, appended])} log={log} description={description} />
              <RecordPanel key={log.number} log={name} />
            </>
          ) : (
            <Empty text="This log does not exist, or you may not see it. Choose another one under Logs." />
          )
        }
      </Loaded>
    </Page>
  );
}
