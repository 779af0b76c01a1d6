// One program with its source and its output.

import type { VNode } from "preact";
import { queryString } from "../address";
import type { Program } from "../api/documents";
import { ONCE, pollDelayMs, useDocument, usePolled } from "../api/polling";
import { path, request } from "../api/requests";
import { Card, Facts, Page, State } from "../parts/layout";
import { Empty, Loaded } from "../parts/states";
import { size, timeOfDay, visible, whole } from "../text/format";
import { SilentNodes, Triggers } from "./list";

const LINES_MAX = 200;
const LINE_LENGTH_MAX = 4_000;
const COLOURED_LENGTH_MAX = 100_000;
/** Comments, strings, keywords, and the names of calls. */
const TOKEN = /(;.*|"[^"\\]*(?:\\.[^"\\]*)*"|:[\w-]+|(?<=\()[^\s()[\]{}";]+)/;
const TOKEN_KINDS: Record<string, string> = { ";": "comment", '"': "string", ":": "constant" };

interface OutputPage {
  lines: { time_ms: number; origin: string; kind: string; text: string }[];
  cursor: string;
}

function Source({ name, version }: Program): VNode {
  const files = useDocument<{ sources: { name: string; text: string }[] }>(
    path`programs/${name}/sources?version=${version}`,
    ONCE,
  );
  const coloured = (text: string) =>
    text.length > COLOURED_LENGTH_MAX
      ? text
      : text.split(TOKEN).map((part, at) =>
          at % 2 ? (
            <span key={at} class={TOKEN_KINDS[part.charAt(0)] ?? "name"}>
              {part}
            </span>
          ) : (
            part
          ),
        );
  return (
    <div class="stack">
      <Loaded from={files}>
        {({ sources }) =>
          sources.map((file) => (
            <Card key={file.name} title={visible(file.name)}>
              <pre class="unwrapped">{coloured(visible(file.text, Infinity))}</pre>
            </Card>
          ))
        }
      </Loaded>
    </div>
  );
}

function Output({ name }: { name: string }): VNode {
  const load = async (signal: AbortSignal, earlier?: OutputPage): Promise<OutputPage> => {
    const { lines, cursor } = await request<OutputPage>(
      path`programs/${name}/logs` + queryString({ cursor: earlier?.cursor || undefined }),
      { signal },
    );
    return { cursor, lines: [...lines.reverse(), ...(earlier?.lines ?? [])].slice(0, LINES_MAX) };
  };
  return (
    <Card title="Output" actions={<small>newest first</small>}>
      <Loaded from={usePolled(name, load, () => pollDelayMs(LINES_MAX))}>
        {({ lines }) =>
          lines.length ? (
            <pre class="output">
              {lines.map((line, at) => (
                <div key={at} class={line.kind === "fault" ? "error" : undefined}>
                  <span class="comment">
                    {timeOfDay(line.time_ms)} {visible(line.origin)}
                  </span>{" "}
                  {visible(line.text, LINE_LENGTH_MAX)}
                </div>
              ))}
            </pre>
          ) : (
            <Empty text="The lines of `println` and faults appear here." />
          )
        }
      </Loaded>
    </Card>
  );
}

export function ProgramView({ name }: { name: string }): VNode {
  const polled = useDocument<Program>(path`programs/${name}`, ({ triggers }) => pollDelayMs(triggers.length));
  return (
    <Page
      title={name}
      parent="Programs"
      actions={
        <a class="button" href={path`#/actors/durable?name=${name}.`}>
          Durable actors
        </a>
      }
    >
      <Loaded from={polled}>
        {(program) => (
          <>
            <Facts
              facts={{
                State: <State state={program.state} />,
                Version: program.version,
                Node: program.node,
                Processes: whole(program.processes),
                Memory: size(program.memory_bytes),
                Faults: whole(program.faults),
              }}
            />
            <SilentNodes names={program.silent_nodes ?? []} />
            {program.last_error && (
              <p class="notice warning">Last error: {visible(program.last_error, LINE_LENGTH_MAX)}</p>
            )}
            <div class="split">
              <Source {...program} />
              <Output name={name} />
            </div>
            <Triggers triggers={program.triggers} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
