// CSV for spreadsheets.

import { cellText, isNumeric, type QueryResult } from "../api/queries";

/** Depending on its locale, a spreadsheet also begins a cell after a semicolon, a tab or a line end. */
const FORMULA_START = /(^|[;\t\r\n])(?=(?:[^\S\t\r\n]|["\0])*[=+\-@＝＋－＠])/g;
const NUMBER = /^-?[\d.]+(e[+-]?\d+)?$/;
/** Without it, Excel does not read UTF-8. */
const BYTE_ORDER_MARK = "\ufeff";

const quoted = (text: string): string => `"${text.replace(FORMULA_START, "$1'").replaceAll('"', '""')}"`;

export function toCsv({ columns, rows }: QueryResult): string {
  const numeric = columns.map(isNumeric);
  const field = (cell: unknown, at: number): string => {
    if (cell === null) return "";
    const text = cellText(cell);
    return numeric[at] && NUMBER.test(text) ? text : quoted(text);
  };
  const lines = [columns.map(({ name }) => quoted(name)).join(), ...rows.map((row) => row.map(field).join())];
  return `${BYTE_ORDER_MARK}${lines.join("\r\n")}\r\n`;
}
