// The fields of the HTTP API that the console reads. docs/http.md describes them.

export type Bytes = string | { base64: string } | null;

export interface ClusterNode {
  name: string;
  role: string;
  here: boolean;
  up: boolean | null;
  http: string | null;
  rack: string | null;
  drained: boolean;
  partitions: number | null;
}

export interface Replica {
  node: string;
  up: boolean;
  in_sync: boolean;
  end: number | null;
  lag: number | null;
  obstacle?: string;
}

export interface PartitionReplicas {
  log: string;
  partition: number;
  leader: string | null;
  min_in_sync: number;
  replicas: Replica[];
}

export interface Cluster {
  nodes: ClusterNode[];
  partitions: PartitionReplicas[] | null;
  warnings: string[];
  planner: { notes: string[] } | null;
  backup?: { lag_ms: number; partitions_restoring: number; errors: string[] };
}

export interface NodeActivity {
  uptime_ms: number;
  boot: number;
  led_hash: number;
  records: number;
  written_bytes: number;
  commits: number;
  commit_seconds: number;
  group_lag: number | null;
  free_bytes: number | null;
  disk_full: boolean;
}

export interface Move {
  log: string;
  partition: number;
  adding: string[];
  removing: string[];
}

export interface Activity {
  nodes: (ClusterNode & { activity: NodeActivity | null })[];
  partitions: number;
  moves: Move[];
  tiered: string[];
  backed_up: string[];
}

export interface LogSummary {
  name: string;
  number: number;
  partition_count: number;
  replication_factor: number;
  internal: boolean;
}

export interface Column {
  name: string;
  type: string;
}

export interface LogPartition {
  partition: number;
  start: number | null;
  high: number | null;
  bytes: number | null;
  segments: number | null;
  error: string | null;
  leader: string | null;
  replicas: Replica[];
}

export interface LogDescription {
  settings: { key: string; value: string }[];
  schema?: { columns: Column[] } | null;
  partitions: LogPartition[];
  warnings?: string[];
}

export interface LogRecord {
  partition: number;
  offset: number;
  timestamp: number;
  scarab_id?: string;
  key: Bytes;
  value: Bytes;
  headers?: { key: string; value: Bytes }[];
  decode_error?: string;
}

export interface RecordPage {
  records: LogRecord[];
  start: string;
  end: string;
  offsets_before: number;
  offsets_after: number;
  offsets_pending: number;
}

export interface GroupSummary {
  name: string;
  state: string;
  group_type: string;
  member_count: number;
}

export interface Group extends GroupSummary {
  members: {
    member: string;
    client_id: string;
    client_host: string;
    assigned: { log: string; partitions: number[] }[];
  }[];
  offsets: {
    log: string;
    partition: number;
    committed: number | null;
    end: number | null;
    lag: number | null;
    expired_max: number | null;
  }[];
  share?: ShareGroup;
}

export interface ShareGroup {
  name: string;
  settings: Record<string, string>;
  settings_hidden: boolean;
  partitions: {
    log: string;
    partition: number;
    start: number;
    waiting: number | null;
    needs_reset?: boolean;
    locked: number;
    delayed: number;
    dying: number;
    dead: number;
    dropped: number;
    expired: number;
    oldest_age_ms: number | null;
    problem: string | null;
  }[];
}

export interface TreeNode {
  path: string;
  id: string;
  kind: string;
  strategy: string | null;
  restart: string;
  state: string;
  restarts: number;
  handled: number;
  mailbox_depth: number;
  last_error: string | null;
  details: Record<string, string>;
  children: TreeNode[];
}

export interface Trigger {
  program: string;
  name: string;
  log: string;
  partition: number;
  node: string;
  state: string;
  lag: number | null;
  error: string | null;
}

export interface Program {
  name: string;
  state: string;
  version: number;
  node: string | null;
  processes: number;
  memory_bytes: number;
  faults: number;
  last_error: string | null;
  triggers: Trigger[];
  silent_nodes?: string[];
}
