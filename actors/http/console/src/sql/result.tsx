// The result of a query as a table or a chart.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { cellText, isNumeric, type QueryResult } from "../api/queries";
import { Chart, COLOURS, type Point } from "../parts/chart";
import { Dialog } from "../parts/forms";
import { Empty } from "../parts/states";
import { Table } from "../parts/table";
import { ValueCard } from "../parts/values";
import { oneLine, sentence, short, visible } from "../text/format";

/** A longer cell opens in a panel. */
const CELL_LENGTH_MAX = 40;
/** An axis cannot separate numbers that agree in this many digits. */
const AXIS_DIGITS = 13;
const NO_ROWS = "The query has no rows.";

function Cell({ value }: { value: unknown }): VNode {
  const [isOpen, setOpen] = useState(false);
  if (value === null) return <i>NULL</i>;
  const text = cellText(value);
  if (text.length <= CELL_LENGTH_MAX) return <bdi>{oneLine(text)}</bdi>;
  return (
    <>
      <button type="button" class="bare cut mono" onClick={() => setOpen(true)}>
        {visible(text)}
      </button>
      {isOpen && (
        <Dialog title="Cell" isPanel onClose={() => setOpen(false)}>
          <ValueCard title="Value" value={text} />
        </Dialog>
      )}
    </>
  );
}

export function ResultTable({ columns, rows, empty = NO_ROWS }: QueryResult & { empty?: string }): VNode {
  return (
    <Table
      rows={rows}
      empty={empty}
      layout="compact"
      columns={columns.map((column, at) => ({
        title: <span title={column.type}>{visible(column.name)}</span>,
        kind: isNumeric(column) ? "number" : undefined,
        cell: (row: unknown[]) => <Cell value={row[at]} />,
      }))}
    />
  );
}

const toNumber = (cell: unknown): number | null =>
  cell !== null && Number.isFinite(Number(cell)) ? Number(cell) : null;
const toSeconds = (cell: unknown): number =>
  Date.parse(/T[\d:.]+$/.test(String(cell)) ? `${cell}Z` : String(cell)) / 1_000;

interface Series {
  label: string;
  at: number;
}

function Bars({ rows, series }: { rows: unknown[][]; series: Series[] }): VNode {
  const bars = series.map(({ label, at }, colour) => {
    const values = rows.map((row) => toNumber(row[at]) ?? 0);
    const [low, high] = [Math.min(0, ...values), Math.max(0, ...values)];
    const share = (length: number): string => `${(100 * length) / (high - low || 1)}%`;
    const style = (value: number) => ({
      width: share(Math.abs(value)),
      marginLeft: share(Math.min(value, 0) - low),
      background: COLOURS[colour],
    });
    const cell = (row: unknown[]): VNode => {
      const value = toNumber(row[at]);
      return (
        <div class="bar" title={cellText(row[at])}>
          <span>{value === null ? "–" : short(value)}</span>
          <div style={style(value ?? 0)} />
        </div>
      );
    };
    return { title: label, cell };
  });
  const name = (row: unknown[]): string => visible(row.slice(0, series[0]?.at).map(cellText).join(" · "));
  return <Table rows={rows} empty={NO_ROWS} columns={[{ title: "", cell: name }, ...bars]} />;
}

/** Draws lines if the first column has distinct times or numbers, and else bars. */
export function ResultChart({ columns, rows }: QueryResult): VNode {
  const series = columns.flatMap((column, at) =>
    at && isNumeric(column) ? [{ label: visible(column.name), at }] : [],
  );
  if (series.length > COLOURS.length)
    return <Empty text={`A chart has at most ${COLOURS.length} columns with numbers. Select fewer.`} />;
  if (!columns[0] || !series.length)
    return (
      <Empty text="A chart needs a first column with names or times, and further columns with numbers." />
    );
  const isTime = /^(DATE|TIMESTAMP)/.test(columns[0].type);
  const points = rows.map(
    (row): Point => [
      isTime ? toSeconds(row[0]) : (toNumber(row[0]) ?? Number.NaN),
      ...series.map(({ at }) => toNumber(row[at])),
    ],
  );
  const places = new Set(points.map(([x]) => Number(x.toPrecision(AXIS_DIGITS))).filter(Number.isFinite));
  if (!(isTime || isNumeric(columns[0])) || places.size < Math.max(2, rows.length))
    return <Bars rows={rows} series={series} />;
  return (
    <Chart
      labels={series.map(({ label }) => label)}
      points={points.sort(([one], [other]) => one - other)}
      format={short}
      height={320}
      x={isTime ? "time" : "number"}
    />
  );
}

export function Warnings({ texts = [] }: { texts?: string[] }): VNode {
  return (
    <>
      {texts.map((text) => (
        <p key={text} class="notice warning">
          {visible(sentence(text), Infinity)}
        </p>
      ))}
    </>
  );
}
