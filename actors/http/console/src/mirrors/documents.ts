// The documents of `/v1/mirrors`.

export interface MirroredLog {
  name: string;
  state: string;
  partitions: number;
  lag: number | null;
  lag_ms: number | null;
  percent: number | null;
}

export interface MirroredPartition {
  log: string;
  partition: number;
  state: string;
  error: string | null;
}

export interface Mirror {
  name: string;
  state: string;
  source_cluster: string;
  logs: MirroredLog[];
  partitions: MirroredPartition[];
  groups: { name: string; state: string; reason: string }[];
  problems: string[];
}
