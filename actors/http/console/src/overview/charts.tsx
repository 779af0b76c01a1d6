// The live charts. The page computes them from the counters of the nodes.

import type { VNode } from "preact";
import type { Activity, NodeActivity } from "../api/documents";
import { isPyramid } from "../connection";
import { Chart, type Point, withSample } from "../parts/chart";
import { short, size, sum } from "../text/format";

/** A Pyramid now, and at the previous sample if it has not restarted since. */
interface Interval {
  now: NodeActivity;
  before?: NodeActivity;
}

type Counter = "records" | "written_bytes" | "commits" | "commit_seconds";

function rate(nodes: Interval[], counter: Counter): number | null {
  const rates = nodes.map(
    ({ now, before }) =>
      before && (1_000 * (now[counter] - before[counter])) / (now.uptime_ms - before.uptime_ms),
  );
  return rates.every((one) => one !== undefined && one >= 0) ? sum(rates) : null;
}

const chart = (
  label: string,
  format: (value: number) => string,
  measure: (nodes: Interval[]) => number | null,
) => ({ label, format, measure, points: [] as Point[] });

/** The points stay while another view is open. */
const CHARTS = [
  // The records of a node are those of the partitions that it leads, so they jump when these change.
  chart("Records per second", short, (nodes) =>
    nodes.every(({ now, before }) => now.led_hash === before?.led_hash) ? rate(nodes, "records") : null,
  ),
  chart("Written per second", size, (nodes) => rate(nodes, "written_bytes")),
  chart(
    "Commit latency",
    (ms) => `${short(ms)} ms`,
    (nodes) => (1_000 * (rate(nodes, "commit_seconds") ?? 0)) / (rate(nodes, "commits") ?? 0),
  ),
  chart("Group lag", short, (nodes) => sum(nodes.map(({ now }) => now.group_lag ?? Number.NaN))),
  chart("Free disk", size, (nodes) => Math.min(...nodes.flatMap(({ now }) => now.free_bytes ?? []))),
];

export function addSample(current: Activity, earlier?: Activity): void {
  const nodes = current.nodes.filter((node) => isPyramid(node) && node.up !== false);
  const intervals = nodes.flatMap(({ name, activity: now }) => {
    const before = earlier?.nodes.find((node) => node.name === name)?.activity;
    return now ? [{ now, before: before?.boot === now.boot ? before : undefined }] : [];
  });
  for (const one of CHARTS) {
    // A sum without a running node would be too low.
    const value = intervals.length === nodes.length ? one.measure(intervals) : null;
    one.points = withSample(one.points, [Number.isFinite(value) ? value : null]);
  }
}

export function LiveCharts(): VNode {
  return (
    <div class="charts">
      {CHARTS.map(({ label, format, points }) => (
        <div key={label} class="card">
          <Chart labels={[label]} points={points} format={format} height={104} x="live" />
        </div>
      ))}
    </div>
  );
}
