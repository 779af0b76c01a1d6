// The documents of `/v1/backup`.

type Cause = { message: string } | null;

export interface PartitionBackup {
  log: string;
  tiered: boolean;
  end: number | null;
  uploaded_end: number | null;
  bytes: number | null;
  lag_ms: number | null;
  restore_percent: number | null;
  error: Cause;
}

export interface Backup {
  url: string | null;
  errors: { message: string }[];
  partitions: PartitionBackup[];
  excluded_logs: { log: string; setting: string; iceberg: boolean }[];
  restore_point: { time_ms: number | null; obstacle: Cause } | null;
}

export interface ClusterBackup {
  cluster: string;
  here: boolean;
  logs: string[];
  deleted_logs: string[];
  restore_points: { count: number; first_ms: number; last_ms: number } | null;
  error: Cause;
}
