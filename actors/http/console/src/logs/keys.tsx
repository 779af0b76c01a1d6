// The versions of one key.

import type { VNode } from "preact";
import { go, parameter, withOnly } from "../address";
import type { LogRecord, LogSummary } from "../api/documents";
import { ONCE, usePolled } from "../api/polling";
import { ApiError, path, requestLines, toApiError } from "../api/requests";
import { type Fields, onSubmit } from "../parts/forms";
import { Loaded } from "../parts/states";
import { count, visible } from "../text/format";
import { RecordTable } from "./record";

const VERSIONS_MAX = 1_000;

function encodeHex(key: string): string {
  const digits = key.replace(/\s/g, "");
  if (!/^([\da-f]{2})*$/i.test(digits))
    throw new ApiError("invalid-name", "write each byte as two hex digits, such as 00 ff");
  return digits.replace(/../g, "%$&");
}

export function KeyVersions({ log }: { log: LogSummary }): VNode {
  const [key, isHex] = [parameter("key"), Boolean(parameter("hex"))];
  const load = async (signal: AbortSignal): Promise<LogRecord[]> => {
    if (key === undefined) return [];
    const address = `${path`logs/${log.name}`}/keys/${isHex ? encodeHex(key) : encodeURIComponent(key)}?all=true&partial=true&limit=${VERSIONS_MAX}`;
    return requestLines<LogRecord>(address, { signal }).catch((cause) =>
      toApiError(cause).code === "key-not-found" ? [] : Promise.reject(cause),
    );
  };
  const sought = JSON.stringify([key, isHex]);
  const versions = usePolled(sought, load, ONCE);
  const find = (field: Fields): void => {
    go(withOnly({ key: field("key"), hex: field("hex") || undefined }));
    versions.refresh();
  };
  return (
    <div class="card">
      <header>
        <form key={sought} class="row" onSubmit={onSubmit(find)}>
          <label>
            Key
            <input name="key" size={24} autocomplete="off" defaultValue={key} />
          </label>
          <label>
            <input name="hex" type="checkbox" defaultChecked={isHex} />
            in hex
          </label>
          <button type="submit">Find</button>
        </form>
      </header>
      <Loaded from={versions}>
        {(records) => (
          <>
            <RecordTable
              records={records}
              empty={
                key === undefined
                  ? "Enter a key to see its versions."
                  : "No committed record has exactly this key. For a part of a key, use `LIKE` in SQL."
              }
            />
            {records.length > 0 && (
              <footer>
                <span>
                  The newest {count(records.length, "version")}
                  {key && (
                    <>
                      {" "}
                      of <code>{visible(key)}</code>
                    </>
                  )}
                </span>
                <small>A search ends after {count(VERSIONS_MAX, "version")} or 16 MiB.</small>
              </footer>
            )}
          </>
        )}
      </Loaded>
    </div>
  );
}
