// Keys, values and states as JSON, text or bytes.

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Bytes } from "../api/documents";
import { hex, hexDump, toBytes } from "../text/bytes";
import { oneLine, size, visible } from "../text/format";
import { indentJson, isJsonDocument } from "../text/json";
import { download } from "./download";
import { Badge, Card } from "./layout";

const SHOWN_BYTES_MAX = 64_000;
const PREVIEW_BASE64_MAX = 64;

export function Preview({ value, missing = "null" }: { value: Bytes; missing?: string }): VNode {
  if (!value) return <i>{value === null ? missing : "empty"}</i>;
  if (typeof value === "string") return <bdi class="mono">{oneLine(value)}</bdi>;
  const base64 = value.base64.slice(0, PREVIEW_BASE64_MAX);
  return (
    <span class="mono">
      <Badge>bytes</Badge> {hex(toBytes({ base64 }))}
      {base64 !== value.base64 && "…"}
    </span>
  );
}

interface ValueProps {
  title: string;
  value: NonNullable<Bytes>;
  /** The JSON that a schema gives for the value. "Hex" and the download have the stored bytes. */
  decoded?: string;
}

export function ValueCard({ title, value, decoded }: ValueProps): VNode {
  const stored = useMemo(() => toBytes(value), [value]);
  const readable = useMemo(() => (decoded === undefined ? stored : toBytes(decoded)), [stored, decoded]);
  const [chosen, choose] = useState<string>();
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(readable.subarray(0, SHOWN_BYTES_MAX));
  const forms =
    typeof (decoded ?? value) === "string"
      ? [...(isJsonDocument(text) ? ["JSON"] : []), "Text", "Hex"]
      : ["Hex", "Text"];
  const form = chosen ?? forms[0];
  const bytes = form === "Hex" ? stored : readable;
  const shown = bytes.subarray(0, SHOWN_BYTES_MAX);
  const actions = (
    <>
      <small>{size(stored.length)}</small>
      <div class="choice">
        {forms.map((one) => (
          <button type="button" key={one} aria-pressed={one === form} onClick={() => choose(one)}>
            {one}
          </button>
        ))}
      </div>
      <button type="button" onClick={() => download("value.bin", stored)}>
        Download
      </button>
      {decoded !== undefined && (
        <button type="button" onClick={() => download("value.json", readable)}>
          Download JSON
        </button>
      )}
    </>
  );
  return (
    <Card title={decoded === undefined ? title : `${title}, decoded with its schema`} actions={actions}>
      {form === "JSON" && (
        <pre>
          {indentJson(text).map((part, at) => (
            <span key={at} class={part.kind}>
              {visible(part.text, Infinity)}
            </span>
          ))}
        </pre>
      )}
      {form === "Text" && <pre>{visible(text, Infinity)}</pre>}
      {form === "Hex" && <pre class="unwrapped">{hexDump(shown)}</pre>}
      {shown.length < bytes.length && (
        <footer>
          <span>These are the first {size(shown.length)}. The download has all.</span>
        </footer>
      )}
    </Card>
  );
}
