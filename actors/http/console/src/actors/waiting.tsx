// The messages, requests and timers that wait for a durable actor. A search reads its shard, so it is not repeated.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { change, parameter } from "../address";
import { ONCE, useDocument } from "../api/polling";
import { ApiError, path, request } from "../api/requests";
import { closeDialog, Dialog, Form, onSubmit } from "../parts/forms";
import { Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { time, visible } from "../text/format";

const CONSEQUENCES = {
  message: "The message goes to the log actors.dead.",
  request: "The actor gets an error as its result. The service may have executed the request.",
  timer: "The timer never fires.",
  "delayed-message": "",
};

interface WaitingItem {
  id: string;
  kind: keyof typeof CONSEQUENCES;
  text: string | null;
  due_ms: number | null;
}

function Items({ actor }: { actor: string }): VNode {
  const address = path`waiting/${actor}`;
  const list = useDocument<{ items: WaitingItem[]; complete: boolean }>(address, ONCE);
  const [dropping, setDropping] = useState<WaitingItem>();
  const retry = (): Promise<void> => request(address, { body: { action: "retry" } }).then(list.refresh);
  const drop = async ({ id }: WaitingItem): Promise<void> => {
    const body = { action: "drop", ids: [id] };
    const { dropped } = await request<{ dropped: string[] }>(address, { body }).finally(list.refresh);
    if (!dropped.length)
      throw new ApiError("not-dropped", "it has ended or moved, or it is not in memory now; try again later");
    closeDialog();
  };
  const dropButton = (item: WaitingItem): VNode | false =>
    item.kind !== "delayed-message" && (
      <button type="button" class="bare" aria-label={`Drop ${item.id}`} onClick={() => setDropping(item)}>
        Drop
      </button>
    );
  return (
    <>
      {dropping && (
        <Dialog title={`Drop ${dropping.kind}`} onClose={() => setDropping(undefined)}>
          <Form action="Drop it" destroys run={() => drop(dropping)}>
            <p>{CONSEQUENCES[dropping.kind]}</p>
          </Form>
        </Dialog>
      )}
      <Loaded from={list}>
        {({ items, complete }) => (
          <>
            {!complete && <p class="notice plain">These are only the first ones.</p>}
            <Table
              rows={items}
              empty="Nothing waits for this actor."
              columns={[
                { title: "Kind", cell: ({ kind }) => kind },
                { title: "Due (UTC)", cell: ({ due_ms }) => due_ms !== null && time(due_ms) },
                { title: "Text", kind: "wide", cell: ({ text }) => visible(text ?? "") },
                { title: "Action", cell: dropButton },
              ]}
            />
          </>
        )}
      </Loaded>
      <Form action="Retry now" run={retry}>
        <p>This ends the pauses of messages and requests that have failed.</p>
      </Form>
    </>
  );
}

export function Waiting(): VNode {
  const actor = parameter("actor");
  const [searches, setSearches] = useState(0);
  const search = onSubmit((field) => {
    change({ actor: field("actor") });
    setSearches(searches + 1);
  });
  return (
    <div class="card">
      <header>
        <form class="row" onSubmit={search}>
          <label>
            What waits for
            <input name="actor" placeholder="kind/key" defaultValue={actor} required />
          </label>
          <button type="submit">Show</button>
        </form>
      </header>
      {actor && <Items key={searches} actor={actor} />}
    </div>
  );
}
