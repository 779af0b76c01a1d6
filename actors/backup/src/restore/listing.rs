//! Decides what the restore of a cluster adds to the new directory, and in which order. These functions are pure.
//!
//! Only the logs are those of the restore point, because no value of a counter and no revoked right should return.

use pyralog_directory::{
    AccessChange, AccessState, BackupCommand, Directory, LogEntry, MirrorCommand, MirrorStage,
    MirrorTable, MirroredLogChange, PropertyChange, RECOVERIES_PER_COMMAND, floor_after_restore,
};
use pyralog_tier::{BackupCatalog, RestorePoint};

/// With the longest names, these fit into a command.
const COUNTERS_PER_COMMAND: usize = 200;

/// One change of the directory.
#[derive(Debug, PartialEq)]
pub(super) enum ListingStep {
    Log(Box<LogEntry>),
    Backup(BackupCommand),
    Properties(Vec<PropertyChange>),
    Access(Vec<AccessChange>),
    Mirror(MirrorCommand),
}

/// The steps that the directory lacks. After an interruption, another call gives the rest. `age_ms` is the age
/// of the catalog.
pub(super) fn missing_steps(
    directory: &Directory,
    catalog: BackupCatalog,
    point: Option<RestorePoint>,
    age_ms: i64,
) -> Vec<ListingStep> {
    use BackupCommand::{AddLostCommits, EndListing, RestoreCounters, RestoreOrigin};
    // The time comes first, so that the nodes learn it while the logs are filled.
    let internal = catalog.internal_floors(age_ms, point.as_ref().map_or(0, |it| it.time_ms));
    let mut steps = vec![ListingStep::Backup(RestoreCounters { named: Vec::new(), internal })];
    let BackupCatalog {
        logs,
        mut counters,
        settings,
        access,
        origins,
        lost_commits,
        revocations,
        mirrors,
        ..
    } = catalog;
    if !revocations.is_empty() {
        let revoke = |(id, revocation)| AccessChange::Revoke(id, revocation);
        steps.push(ListingStep::Access(revocations.into_iter().map(revoke).collect()));
    }
    let mirrors =
        point.as_ref().map_or_else(|| mirrors_of_newest(&mirrors), |it| it.mirrors.clone());
    // The groups of a point match its records, also those that were lost later.
    if point.is_none() {
        for commits in Vec::from_iter(lost_commits).chunks(RECOVERIES_PER_COMMAND) {
            steps.push(ListingStep::Backup(AddLostCommits { commits: commits.to_vec() }));
        }
    }
    // The old cluster may still run, and have created more logs than this one has skipped numbers.
    let is_reserved = |number| number < directory.next_log_number();
    for log in point.map_or(logs, |point| point.logs) {
        if is_reserved(log.number) && directory.log(&log.name).is_none() {
            steps.push(ListingStep::Log(Box::new(log)));
        }
    }
    steps.extend(mirror_commands(directory, &mirrors).into_iter().map(ListingStep::Mirror));
    for (number, origin) in origins {
        if is_reserved(number) && !directory.log_origins().contains_key(&number) {
            steps.push(ListingStep::Backup(RestoreOrigin { number, origin }));
        }
    }
    counters.retain(|(name, ..)| directory.counter(name).is_none());
    counters.iter_mut().for_each(|(_, _, bound)| *bound = floor_after_restore(*bound));
    for named in counters.chunks(COUNTERS_PER_COMMAND).map(<[_]>::to_vec) {
        steps.push(ListingStep::Backup(RestoreCounters { named, internal: Vec::new() }));
    }
    steps.push(ListingStep::Properties(vec![
        PropertyChange::RepairAfter(settings.repair_after),
        PropertyChange::AutoBalance(settings.auto_balance),
        PropertyChange::CopyRate(settings.copy_rate),
    ]));
    steps.extend(
        access.map(|saved| ListingStep::Access(access_changes(&saved, directory.access()))),
    );
    steps.push(ListingStep::Backup(EndListing));
    steps
}

/// The uploads of a promoted log may end before its promotion. So it is promoted again, which gives its offsets a gap
/// unless it has records of clients.
fn mirrors_of_newest(saved: &MirrorTable) -> MirrorTable {
    let mut table = saved.for_restore();
    for log in
        table.logs.values_mut().filter(|log| matches!(log.stage, MirrorStage::Promoted { .. }))
    {
        log.stage = MirrorStage::Promoting { is_forced: true, since_ms: 0 };
    }
    table
}

fn mirror_commands(directory: &Directory, saved: &MirrorTable) -> Vec<MirrorCommand> {
    let mut commands = Vec::new();
    for (mirror, entry) in &saved.mirrors {
        if !directory.mirrors().mirrors.contains_key(mirror) {
            commands.push(MirrorCommand::Create(mirror.clone(), entry.clone()));
        }
        for (name, log) in
            saved.logs_of(mirror).filter(|(name, _)| !directory.mirrors().logs.contains_key(*name))
        {
            let claim = (name.clone(), MirroredLogChange::Claim(log.clone()));
            commands.push(MirrorCommand::ChangeLogs(mirror.clone(), vec![claim]));
        }
    }
    commands
}

/// They can be repeated. Denials come first and users last, so no step allows more than the backup does.
fn access_changes(saved: &AccessState, current: &AccessState) -> Vec<AccessChange> {
    let mut rules: Vec<_> = saved.rules().filter(|rule| !current.has_rule(rule)).cloned().collect();
    rules.sort_by_key(|rule| !rule.deny);
    let quotas = saved.quotas().into_iter().flat_map(|(user, rates)| {
        rates.into_iter().map(move |(kind, rate)| {
            AccessChange::SetQuota(user.map(str::to_owned), kind, Some(rate))
        })
    });
    let users = saved.users().iter().filter(|(name, _)| !current.users().contains_key(*name));
    let users =
        users.map(|(name, user)| AccessChange::CreateUser(name.clone(), user.verifiers.clone()));
    rules.into_iter().map(AccessChange::AddRule).chain(quotas).chain(users).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_directory::{DirectoryCommand, FeatureLevel};
    use pyralog_model::{ClusterId, CounterMode, LogNumber};

    fn log(number: u64, name: &str) -> LogEntry {
        LogEntry {
            number: LogNumber(number),
            name: name.parse().unwrap(),
            partitions: 1,
            replication_factor: 1,
            settings: Default::default(),
            internal: false,
            schema: None,
        }
    }

    /// It has reserved the log numbers up to 10.
    fn restoring_directory() -> Directory {
        let begin =
            BackupCommand::BeginClusterRestore { source: ClusterId(1), last_log: LogNumber(10) };
        let commands = [
            DirectoryCommand::FoundCluster { cluster: ClusterId(2) },
            DirectoryCommand::RaiseLevel { level: FeatureLevel::LATEST },
            DirectoryCommand::Backup(begin),
        ];
        let mut directory = Directory::default();
        (1..).zip(&commands).for_each(|(index, it)| _ = directory.apply(index, it).unwrap());
        directory
    }

    fn logs_in(steps: &[ListingStep]) -> Vec<&str> {
        let logs = steps.iter().filter_map(|step| match step {
            ListingStep::Log(log) => Some(log.name.as_str()),
            _ => None,
        });
        logs.collect()
    }

    #[test]
    fn the_point_has_the_logs_and_the_catalog_has_the_counters() {
        let catalog = BackupCatalog {
            logs: vec![log(2, "later"), log(11, "unreserved")],
            counters: vec![("tickets".parse().unwrap(), CounterMode::Exact, 7)],
            ..BackupCatalog::default()
        };
        let point = RestorePoint { logs: vec![log(1, "deleted")], ..RestorePoint::default() };
        let mut directory = restoring_directory();
        assert_eq!(logs_in(&missing_steps(&directory, catalog.clone(), None, 0)), ["later"]);
        let steps = missing_steps(&directory, catalog.clone(), Some(point.clone()), 0);
        assert_eq!(logs_in(&steps), ["deleted"]);
        assert_eq!(steps.last(), Some(&ListingStep::Backup(BackupCommand::EndListing)));

        let ListingStep::Backup(counters) = &steps[2] else { panic!("{steps:?}") };
        directory.apply(4, &DirectoryCommand::Backup(counters.clone())).unwrap();
        let tickets = directory.counters().next().unwrap().number;
        assert_eq!(directory.counter_floor(tickets), 7 + (1 << 32));
        assert_eq!(missing_steps(&directory, catalog, Some(point), 0).len(), steps.len() - 1);
    }
}
