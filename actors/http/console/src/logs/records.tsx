// Pages of records, and the live end of a log.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { go, type Parameters, parameter, queryString, withOnly } from "../address";
import type { LogSummary, RecordPage } from "../api/documents";
import { usePolled } from "../api/polling";
import { path, request } from "../api/requests";
import { type Fields, onSubmit } from "../parts/forms";
import { Badge } from "../parts/layout";
import { Loaded } from "../parts/states";
import { count, parseTime, time } from "../text/format";
import { RecordTable } from "./record";

/** The limits of the route. */
const PAGE_RECORDS = 50;
const PARTITIONS_MAX = 64;
const FOLLOW_PAUSE_MS = 1_000;

function initialStart(): string {
  if (parameter("from_time")) return "time";
  if (parameter("from") === "0") return "oldest";
  return /^\d+$/.test(parameter("from") ?? "") ? "offset" : "newest";
}

function StartForm({ all, reload }: { all: string; reload: () => void }): VNode {
  const [start, setStart] = useState(initialStart);
  const show = (field: Fields): void => {
    go(
      withOnly({
        partitions: field("partitions") || undefined,
        from: start === "oldest" ? 0 : field("offset") || undefined,
        from_time: start === "time" ? parseTime(field("time")) : undefined,
      }),
    );
    reload();
  };
  return (
    <form class="row" onSubmit={onSubmit(show)}>
      <label>
        Partitions
        <input
          name="partitions"
          size={8}
          pattern="\d+(-\d+)?"
          title="A number, or a range such as 0-7"
          placeholder={all}
          defaultValue={parameter("partitions")}
        />
      </label>
      <label>
        Start at
        <select value={start} onChange={(event) => setStart(event.currentTarget.value)}>
          <option value="newest">the newest</option>
          <option value="oldest">the oldest</option>
          <option value="offset">an offset</option>
          <option value="time">a time (UTC)</option>
        </select>
      </label>
      {start === "offset" && (
        <input
          name="offset"
          aria-label="Offset"
          type="number"
          min={0}
          required
          defaultValue={parameter("from")}
        />
      )}
      {start === "time" && (
        <input
          name="time"
          aria-label="Time"
          type="datetime-local"
          step={1}
          required
          defaultValue={time(Number(parameter("from_time") ?? Date.now())).slice(0, 19)}
        />
      )}
      <button type="submit">Show</button>
    </form>
  );
}

export function Records({ log }: { log: LogSummary }): VNode {
  const all = `0-${Math.min(log.partition_count, PARTITIONS_MAX) - 1}`;
  const [partitions, follows] = [parameter("partitions") ?? all, parameter("follow") !== undefined];
  const [from, before, from_time] = ["from", "before", "from_time"].map(parameter);
  const isForward = Boolean(from || from_time);
  const address = (range: Parameters): string =>
    path`logs/${log.name}/page` +
    queryString({ partitions, newest: String(!isForward), decode: "true", ...range });
  const first = address({ from, before, from_time });
  const load = async (signal: AbortSignal, earlier?: RecordPage): Promise<RecordPage> => {
    if (!follows || !earlier) return request(first, { signal });
    const added = await request<RecordPage>(address({ from: earlier.end }), { signal });
    return { ...added, records: [...added.records, ...earlier.records].slice(0, PAGE_RECORDS) };
  };
  const polled = usePolled(first + follows, load, (page) =>
    follows || (page.offsets_pending && !page.records.length) ? FOLLOW_PAUSE_MS : null,
  );
  // The offsets in an address belong to a fixed range of partitions. Following also takes new partitions.
  const show = (range: Parameters): void =>
    go(
      withOnly({
        partitions: range.follow && partitions === all ? undefined : partitions,
        ...range,
      }),
    );
  return (
    <div class="card">
      <header>
        <StartForm key={first} all={all} reload={polled.refresh} />
        <button
          type="button"
          class={follows ? "live" : undefined}
          onClick={() => show(follows ? { before: polled.data?.end } : { follow: 1 })}
        >
          {follows ? "Stop following" : "Follow"}
        </button>
      </header>
      {partitions === all && log.partition_count > PARTITIONS_MAX && (
        <p class="notice plain">
          These are the first {PARTITIONS_MAX} of {count(log.partition_count, "partition")}. Enter a range to
          see others.
        </p>
      )}
      <Loaded from={polled}>
        {(page) => (
          <>
            <RecordTable
              records={page.records}
              empty={
                page.offsets_pending
                  ? "The records here wait for the end of an open transaction."
                  : follows
                    ? "Waiting for records…"
                    : "There are no records here. Append one, or choose another start."
              }
            />
            <footer>
              {page.offsets_pending > 0 && (
                <Badge tone="warning">{count(page.offsets_pending, "offset")} behind open transactions</Badge>
              )}
              {follows ? (
                <span>
                  The newest {PAGE_RECORDS} records, once a second. Stop following to see all others.
                </span>
              ) : (
                <>
                  <span>{isForward ? "Oldest" : "Newest"} first, in the order of each partition</span>
                  <button
                    type="button"
                    disabled={!page.offsets_before}
                    onClick={() => show({ before: page.start })}
                  >
                    Older
                  </button>
                  <button
                    type="button"
                    disabled={!page.offsets_after}
                    onClick={() => show({ from: page.end })}
                  >
                    Newer
                  </button>
                </>
              )}
            </footer>
          </>
        )}
      </Loaded>
    </div>
  );
}
