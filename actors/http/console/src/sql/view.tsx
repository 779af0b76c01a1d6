// The SQL view. A shared address fills the editor, but runs nothing.

import type { EditorView } from "@codemirror/view";
import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { change, parameter } from "../address";
import { ONCE, usePolled } from "../api/polling";
import { DOWNLOAD_LIMITS, type QueryResult, runQuery } from "../api/queries";
import { ApiError } from "../api/requests";
import { download } from "../parts/download";
import { Card, Page } from "../parts/layout";
import { Empty, Failure } from "../parts/states";
import { toCsv } from "../text/csv";
import { count, size, visible, whole } from "../text/format";
import { Editor } from "./editor";
import { recentQueries, rememberQuery } from "./history";
import { ResultChart, ResultTable, Warnings } from "./result";
import { loadTables, TableList } from "./tables";
import { useQueryWork } from "./work";

interface Outcome extends QueryResult {
  query: string;
}

async function downloadCsv(outcome: Outcome, signal: AbortSignal): Promise<void> {
  const all = outcome.done ? outcome : await runQuery(outcome.query, signal, DOWNLOAD_LIMITS);
  if (!all.done) {
    throw new ApiError(
      "too-large",
      `a download has at most ${whole(DOWNLOAD_LIMITS.rows)} rows and ${size(DOWNLOAD_LIMITS.characters)}; for more, use \`pyralog sql -o csv\``,
    );
  }
  download("result.csv", toCsv(all));
}

function Result({ outcome, onDownload }: { outcome: Outcome; onDownload: () => void }): VNode {
  const { rows, done } = outcome;
  const isChart = parameter("as") === "chart";
  const actions = (
    <>
      <small>
        {done
          ? `${count(rows.length, "row")} in ${whole(done.elapsed_ms)} ms`
          : `Only the first ${count(rows.length, "row")}. The download runs the query again.`}
      </small>
      <div class="choice">
        <button type="button" aria-pressed={!isChart} onClick={() => change({ as: undefined })}>
          Table
        </button>
        <button type="button" aria-pressed={isChart} onClick={() => change({ as: "chart" })}>
          Chart
        </button>
      </div>
      <button type="button" onClick={onDownload}>
        Download CSV
      </button>
    </>
  );
  return (
    <Card title="Result" actions={actions}>
      <Warnings texts={done?.warnings} />
      {isChart ? <ResultChart {...outcome} /> : <ResultTable {...outcome} />}
    </Card>
  );
}

export function SqlView({ user }: { user: string }): VNode {
  const editor = useRef<EditorView>(null);
  const tables = usePolled("tables", loadTables, ONCE);
  const [outcome, setOutcome] = useState<Outcome>();
  const { running, error, start } = useQueryWork();
  const text = (): string => editor.current?.state.doc.toString() ?? "";
  const fill = (query: string): void => {
    if (query === text()) return;
    running?.abort();
    setOutcome(undefined);
    editor.current?.dispatch({ changes: { from: 0, to: text().length, insert: query } });
  };
  const shared = parameter("query") ?? "";
  const sent = useRef<string>(null);
  useLayoutEffect(() => {
    // After a run, the address follows the editor. The user may have typed more since.
    if (shared !== sent.current) fill(shared);
    sent.current = null;
  }, [shared]);
  const insert = (name: string): void => {
    editor.current?.dispatch(editor.current.state.replaceSelection(name));
    editor.current?.focus();
  };
  const run = (): void =>
    start(async (signal) => {
      const query = text();
      setOutcome(undefined);
      sent.current = query;
      change({ query });
      if (query.trim()) rememberQuery(user, query);
      setOutcome({ ...(await runQuery(query, signal)), query });
    });
  const recent = recentQueries(user);
  return (
    <Page title="SQL">
      <div class="split query">
        <div class="card">
          <Editor view={editor} tables={tables.data ?? []} onRun={run} />
          <footer>
            <span role="status">
              {running ? "Running…" : "Ctrl+Enter runs the query. Ctrl+Space completes a name."}
            </span>
            {running && (
              <button type="button" onClick={() => running.abort()}>
                Cancel
              </button>
            )}
            <button type="button" class="primary" onClick={run}>
              Run
            </button>
          </footer>
        </div>
        <TableList tables={tables} insert={insert} />
        <Card title="History">
          <div class="history">
            {recent.map((query) => (
              <button type="button" key={query} class="bare cut mono" onClick={() => fill(query)}>
                {visible(query)}
              </button>
            ))}
            {!recent.length && <Empty text="Your queries appear here." />}
          </div>
        </Card>
      </div>
      <Failure error={error} />
      {outcome && (
        <Result outcome={outcome} onDownload={() => start((signal) => downloadCsv(outcome, signal))} />
      )}
      {!outcome && !running && !error && (
        <Empty text="Every log is a table. Open one under Tables to see its columns." />
      )}
    </Page>
  );
}
