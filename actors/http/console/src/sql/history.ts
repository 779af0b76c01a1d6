// The recent queries of each user. They stay in this browser until the user logs out.

const QUERIES_MAX = 30;
/** All of them must fit into the storage of the browser. */
const LENGTH_MAX = 20_000;
const keyOf = (user: string): string => `pyralog-queries-${user}`;

export const recentQueries = (user: string): string[] =>
  JSON.parse(localStorage.getItem(keyOf(user)) ?? "[]");
export const forgetQueries = (user: string): void => localStorage.removeItem(keyOf(user));

export function rememberQuery(user: string, query: string): void {
  if (query.length > LENGTH_MAX) return;
  localStorage.setItem(
    keyOf(user),
    JSON.stringify([...new Set([query, ...recentQueries(user)])].slice(0, QUERIES_MAX)),
  );
}
