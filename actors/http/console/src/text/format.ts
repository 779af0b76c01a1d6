// Numbers, times and users' text as the console shows them.

const UNKNOWN = "–";
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const TIME_UNITS_MS = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1_000 };
const SIZE_UNITS = ["B", "kB", "MB", "GB", "TB", "PB"];

export const whole = (value?: number | null): string => (value == null ? UNKNOWN : WHOLE.format(value));
export const short = (value: number): string => SHORT.format(value);
export const count = (value: number, noun: string): string =>
  `${whole(value)} ${noun}${value === 1 ? "" : "s"}`;
export const sum = (values: (number | null | undefined)[]): number =>
  values.reduce<number>((all, next) => all + (next ?? 0), 0);
export const sentence = (text: string): string =>
  `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.?]$/.test(text) ? "" : "."}`;

export function size(bytes?: number | null): string {
  if (bytes == null) return UNKNOWN;
  const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), SIZE_UNITS.length - 1);
  return `${Number((bytes / 1000 ** power).toPrecision(3))} ${SIZE_UNITS[power]}`;
}

/** Rounds down to the largest unit of which it has at least two. */
export function duration(ms?: number | null): string {
  if (ms == null) return UNKNOWN;
  const [unit, unitMs] = Object.entries(TIME_UNITS_MS).find(([, one]) => ms >= 2 * one) ?? ["second", 1_000];
  return count(Math.floor(ms / unitMs), unit);
}

/** In UTC, like the times of SQL. A producer can send a timestamp that no date can hold. */
export function time(unixMs: number): string {
  const date = new Date(unixMs);
  return Number.isNaN(date.getTime()) ? `${unixMs} ms` : date.toISOString().replace("T", " ").slice(0, -1);
}

export const timeOfDay = (unixMs: number): string => time(unixMs).slice(11, 19);

/** Reads the value of a field for date and time as UTC. */
export const parseTime = (value: string): number => Date.parse(`${value}Z`);

/** Cuts a long text, and writes out the characters that would be invisible or reorder their neighbours. */
export function visible(text: string, lengthMax = 300): string {
  const hidden = /(?![\n\t]|\r\n)[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu;
  const shown = text
    .slice(0, lengthMax)
    .replace(hidden, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`);
  return text.length > lengthMax ? `${shown}…` : shown;
}

/** A size or a duration of a log's settings in familiar units. */
export function settingText(key: string, value: string): string | undefined {
  const amount = Number(value);
  if (!/\.(ms|bytes)$/.test(key) || !(amount >= -1)) return undefined;
  if (amount === -1 || amount > Number.MAX_SAFE_INTEGER) return "no limit";
  if (key.endsWith("bytes")) return size(amount);
  const [unit, unitMs] = Object.entries(TIME_UNITS_MS).find(
    ([, ms]) => amount >= ms && amount % ms === 0,
  ) ?? ["millisecond", 1];
  return count(amount / unitMs, unit);
}

export const oneLine = (text: string): string => visible(text).replace(/\r?\n/g, "↵");
