// The state of a view is in the fragment of its address, such as #/logs/orders?key=7. No server sees it.

import { useLayoutEffect, useState } from "preact/hooks";

export type Parameters = Record<string, string | number | undefined>;

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

const view = (): string => location.hash.split("?")[0] || "#/";
const parameters = (): URLSearchParams => new URLSearchParams(location.hash.slice(view().length));
export const parameter = (name: string): string | undefined => parameters().get(name) ?? undefined;

export function queryString(all: Parameters): string {
  const given = Object.entries(all).flatMap(([name, value]) =>
    value === undefined ? [] : [[name, String(value)]],
  );
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

/** The address of this view with only these parameters. */
export const withOnly = (all: Parameters): string => view() + queryString(all);
/** The current address with some parameters changed. `undefined` removes one. */
export const withChanges = (changes: Parameters): string =>
  withOnly({ ...Object.fromEntries(parameters()), ...changes });
export const go = (address: string): void => location.assign(address);
/** Adds no step to the history of the browser. */
export const change = (changes: Parameters): void => location.replace(withChanges(changes));

/** The parts of the path. The caller is rendered again after each change of the address. */
export function usePath(): string[] {
  const [, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const update = (): void => setHash(location.hash);
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return view().split("/").slice(1).map(decode);
}
