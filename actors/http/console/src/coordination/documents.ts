// The documents of `/v1/counters`, `/v1/leases` and `/v1/lanes`. Large numbers are decimal strings.

export interface Counter {
  name: string;
  number: string;
  mode: string;
  value?: string;
}

export interface CounterList {
  counters: Counter[];
  next?: string | null;
}

export interface LeaseList {
  leases: { name: string; fence: string; remaining_ms: number }[];
  next: string | null;
}

export interface LaneList {
  lanes: { lane: number; node: string | null; until_ms: number }[];
}
