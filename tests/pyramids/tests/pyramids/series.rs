//! The series of seeds, and what each one must achieve: the general one, one with a bucket, one with
//! actors and logins, one with transactions and column files, and one with the restore of a cluster.

use crate::faults::FAULT_COUNTS;
use pyralog_bugs::ClusterBug;

pub struct Series {
    pub first_seed: u64,
    pub has_bucket: bool,
    /// Those with an even seed also have a bucket.
    pub has_transactions: bool,
    /// All disks are lost, and a new cluster is restored from the bucket.
    pub has_restore: bool,
    /// The share of the runs that have durable actors. The same share has logins.
    pub actors_percent: u64,
    pub runs: u64,
    pub runs_full: u64,
    /// The runs must have each of these counts.
    pub counts: &'static [&'static [&'static str]],
    /// The first hundred runs must find each of these bugs.
    pub bugs: &'static [ClusterBug],
}

pub static SERIES: [Series; 5] = [
    Series {
        first_seed: 1,
        has_bucket: false,
        has_transactions: false,
        has_restore: false,
        actors_percent: 6,
        runs: 36,
        runs_full: 2_000,
        counts: &[&FAULT_COUNTS, &EFFECT_COUNTS, &MIRROR_COUNTS, &SCHEMA_COUNTS, &QUEUE_COUNTS],
        bugs: &BUGS,
    },
    Series {
        first_seed: 1_000_001,
        has_bucket: true,
        has_transactions: false,
        has_restore: false,
        actors_percent: 12,
        runs: 16,
        runs_full: 500,
        counts: &[&BUCKET_COUNTS],
        bugs: &BUCKET_BUGS,
    },
    Series {
        first_seed: 2_000_001,
        has_bucket: false,
        has_transactions: false,
        has_restore: false,
        actors_percent: 100,
        runs: 4,
        runs_full: 200,
        counts: &[&ACTOR_AND_LOGIN_COUNTS],
        bugs: &ACTOR_BUGS,
    },
    Series {
        first_seed: 3_000_001,
        has_bucket: false,
        has_transactions: true,
        has_restore: false,
        actors_percent: 0,
        runs: 6,
        runs_full: 300,
        counts: &[&TRANSACTION_COUNTS],
        bugs: &TRANSACTION_BUGS,
    },
    Series {
        first_seed: 4_000_001,
        has_bucket: true,
        has_transactions: true,
        has_restore: true,
        actors_percent: 100,
        runs: 6,
        runs_full: 500,
        counts: &[&RESTORE_COUNTS, &SCHEMA_COUNTS, &QUEUE_COUNTS],
        bugs: &RESTORE_BUGS,
    },
];

impl Series {
    pub fn of(seed: u64) -> &'static Series {
        SERIES.iter().rfind(|series| series.first_seed <= seed).unwrap_or(&SERIES[0])
    }
}

const EFFECT_COUNTS: [&str; 14] = [
    "acknowledged records",
    "checked actor states",
    "checked assignments",
    "checked fetches",
    "checked group offsets",
    "checked lists of offsets",
    "checked lookups",
    "checked queries",
    "checks of service without a node",
    "compactions",
    "deleted replicas",
    "epochs",
    "expired offsets",
    "truncations",
];

const MIRROR_COUNTS: [&str; 9] = [
    "checked fetches of mirrors",
    "mirrors: accepted writes",
    "mirrors: complete partitions",
    "mirrors: diverged partitions",
    "mirrors: forced promotions",
    "mirrors: planned promotions",
    "mirrors: refused writes",
    "source: closed connections",
    "source: new epochs",
];

const SCHEMA_COUNTS: [&str; 3] =
    ["checked schema ids", "checked subjects", "schemas: refused versions"];

const QUEUE_COUNTS: [&str; 2] = ["checked queues", "queues: accepted records"];
const BUGS: [ClusterBug; 6] = [
    ClusterBug::RegistryWriterIsUnfenced,
    ClusterBug::RegistryAnswersWhileStale,
    ClusterBug::OneDiskAcknowledges,
    ClusterBug::GapsAreForgotten,
    ClusterBug::MirrorCopiesAborts,
    ClusterBug::MirrorIgnoresPromotion,
];

const BUCKET_COUNTS: [&str; 23] = [
    "bucket faults: errors",
    "bucket faults: hangs",
    "bucket faults: interrupted requests",
    "bucket faults: lost answers",
    "bucket faults: outages",
    "bucket: deleted objects",
    "bucket: deleted orphans",
    "bucket: merges",
    "bucket: pages",
    "bucket: rewrites",
    "bucket: uploaded objects",
    "checked backups of compacted logs",
    "checked cold fetches",
    "checked cold keys",
    "checked cold lookups",
    "checked restore points",
    "checked restores",
    "checks of new leaders of tiered logs",
    "operations: cuts of backups",
    "operations: deleted logs",
    "operations: recoveries with a loss",
    "operations: restores of deleted logs",
    "operations: later tiering",
];

const BUCKET_BUGS: [ClusterBug; 4] = [
    ClusterBug::RemovalBeforeUpload,
    ClusterBug::FailedCommitCounts,
    ClusterBug::SweepTakesNewObjects,
    ClusterBug::ColdKeysAreSkipped,
];

const ACTOR_AND_LOGIN_COUNTS: [&str; 7] = [
    "blocked actors with parked messages",
    "checked auditors",
    "checked denials",
    "checked ends of logins",
    "checked grants",
    "compactions",
    "operations: splits of shards",
];

const ACTOR_BUGS: [ClusterBug; 4] = [
    ClusterBug::RepeatedDeliveryIsStored,
    ClusterBug::HandledAfterCommit,
    ClusterBug::FiredTimersReturn,
    ClusterBug::TimersAreForgotten,
];

const TRANSACTION_COUNTS: [&str; 13] = [
    "checked cold keys",
    "checked fetches of transfers",
    "checked log points",
    "checked queries of transfers",
    "checked restore points with transfers",
    "checked snapshots of compacted logs",
    "faults: missed commits of cold records",
    "queries of nodes that read column files",
    "queries of nodes that sent tasks",
    "transfers: abandoned",
    "transfers: aborted",
    "transfers: committed",
    "transfers: timed out",
];

const TRANSACTION_BUGS: [ClusterBug; 11] = [
    ClusterBug::SyntheticAbortsAreBelieved,
    ClusterBug::LogPointHasOpenTransactions,
    ClusterBug::PointHasOpenTransactions,
    ClusterBug::QueryTakesNoPins,
    ClusterBug::SealedAbortsAreForgotten,
    ClusterBug::QueryStopsAtStableOffset,
    ClusterBug::FailedMarkerCounts,
    ClusterBug::ColumnFileHasOpenTransactions,
    ClusterBug::TaskIgnoresSnapshot,
    ClusterBug::FailedTaskHasNoRows,
    ClusterBug::FailedShuffleHasNoRows,
];

const RESTORE_COUNTS: [&str; 13] = [
    "restores: refused catalogs",
    "checked counters of restore points",
    "restores: delayed points",
    "restores: missing uploads",
    "restores: clusters",
    "restores: mirrors",
    "restores: points within a sequence",
    "restores: earlier points",
    "restores: lost events",
    "restores: kept deposits",
    "restores: kept invoices",
    "restores: kept receipts",
    "restores: kept transfers",
];

const RESTORE_BUGS: [ClusterBug; 6] = [
    ClusterBug::RegistryReusesIds,
    ClusterBug::PointSavesNoCatalog,
    ClusterBug::RestoreIgnoresMissingUpload,
    ClusterBug::UploadsWaitForPoint,
    ClusterBug::RestoreDropsSessions,
    ClusterBug::RestoreIgnoresPoint,
];
