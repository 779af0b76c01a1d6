// Says when the node of this page is gone or not ready.

import type { VNode } from "preact";
import type { ClusterNode } from "./api/documents";
import { type Polled, useDocument, usePolled } from "./api/polling";

const PROBE_PAUSE_MS = 1_500;
const PROBE_TIMEOUT_MS = 5_000;
const NODES_PAUSE_MS = 60_000;
const LINKS_MAX = 3;

export const isPyramid = (node: ClusterNode): boolean => node.role.includes("pyramid");
export const useNodes = (): Polled<{ nodes: ClusterNode[] }> =>
  useDocument("cluster/activity", () => NODES_PAUSE_MS);

/** Returns why the node is not ready, or an empty text. */
async function probe(): Promise<string> {
  const response = await fetch("readyz", {
    cache: "no-store",
    signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
  });
  const text = await response.text();
  if (response.ok) return "";
  // Any other status comes from a proxy.
  return response.status === 503 ? text : Promise.reject(response.status);
}

export function ConnectionNotice(): VNode | null {
  const { data: reason, error } = usePolled("probe", probe, () => PROBE_PAUSE_MS);
  const nodes = useNodes().data?.nodes ?? [];
  if (!error && !reason) return null;
  const others = nodes
    .filter((node) => isPyramid(node) && node.http && node.up && !node.here)
    .slice(0, LINKS_MAX);
  const name = nodes.find((node) => node.here)?.name ?? location.host;
  return (
    <div class={`notice connection ${error ? "bad" : "warning"}`} role="alert">
      {error ? (
        <span>
          <b>The connection to {name} is lost.</b> This page continues when the node is back.
        </span>
      ) : (
        <span>
          <b>Node {name} is not ready:</b> {reason}
        </span>
      )}
      {others.map((node) => (
        <a key={node.name} class="button" href={`//${node.http}/${location.hash}`}>
          Open on {node.name}
        </a>
      ))}
    </div>
  );
}
