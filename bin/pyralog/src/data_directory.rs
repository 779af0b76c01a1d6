//! Opens the data directory and the disks of a node, and gives up lost disks.

use crate::config::NodeSettings;
use pyralog_datadir::{DataDirectory, DiskRequest, ExpectedIdentity};
use pyralog_directory::FeatureLevel;
use pyralog_env::{Disk, RealEntropy, ReserveDisk};
use pyralog_log::has_records;
use pyralog_partition::LostReplicas;
use pyralog_text::failure::{Failure, FailureStatus};
use std::path::PathBuf;
use std::sync::Arc;

/// The disks that the operator gives up at this start.
#[derive(Debug, Clone, Default)]
pub struct LostDisks {
    pub paths: Vec<PathBuf>,
    /// Partitions without another copy may begin again without records.
    pub accepts_data_loss: bool,
}

/// Also returns the disk through which the node must use its files.
pub fn open_data_directory(
    disk: Arc<dyn Disk>,
    settings: &NodeSettings,
    lost: &LostDisks,
    is_restored: bool,
) -> Result<(DataDirectory, Arc<dyn Disk>), Failure> {
    let disks = disk_request(settings, lost)?.map(|it| DiskRequest { is_restored, ..it });
    let further = disks.as_ref().map_or(&[][..], |request| &request.folders);
    let disk = ReserveDisk::new(disk, &settings.data_dir, further, has_records);
    disk.make_room_for_start();
    let disk: Arc<dyn Disk> = Arc::new(disk);
    // If there are several Obelisks, their first leader creates the cluster.
    let creates_cluster = settings.obelisk.is_some() && settings.pharaoh_endpoints.is_empty();
    let (name, cluster, roles) = (settings.name.clone(), settings.cluster, settings.roles());
    let expected = ExpectedIdentity { name, roles, cluster, creates_cluster, is_restored, disks };
    let mut data =
        DataDirectory::open(Arc::clone(&disk), &settings.data_dir, &expected, &RealEntropy)?;
    if !data.lost_journals().is_empty() {
        give_up_replicas(&*disk, &data, lost.accepts_data_loss)?;
    }
    let disk = data.attach_disks()?;
    if !data.was_clean() {
        tracing::info!(boot = data.boot().0, "the last shutdown was not clean; recovering");
    }
    Ok((data, disk))
}

/// `None` for a node without the Pyramid role.
pub fn disk_request(
    settings: &NodeSettings,
    lost: &LostDisks,
) -> Result<Option<DiskRequest>, Failure> {
    let Some(pyramid) = &settings.pyramid else {
        let refusal = Failure::new(FailureStatus::Usage, "only a Pyramid has further disks");
        return if lost.paths.is_empty() {
            Ok(None)
        } else {
            Err(refusal.help("omit --lost-disk"))
        };
    };
    let absolute = |paths: &[PathBuf]| {
        let paths = paths.iter().map(std::path::absolute).collect::<Result<Vec<_>, _>>();
        paths
            .map_err(|error| Failure::failed(format!("cannot resolve the path of a disk: {error}")))
    };
    let may_have_several = settings.feature_level >= FeatureLevel::JOURNALS;
    Ok(Some(DiskRequest {
        folders: absolute(&pyramid.disks)?,
        journals: pyramid.journals,
        journals_default: if may_have_several { pyramid.shares.journals } else { 1 },
        lost: absolute(&lost.paths)?,
        is_restored: false,
    }))
}

fn give_up_replicas(
    disk: &dyn Disk,
    data: &DataDirectory,
    accepts_data_loss: bool,
) -> Result<(), Failure> {
    let failed = |error| {
        Failure::failed(format!("cannot record the loss of the disk: {error}"))
            .help("check the data directory, and start again with --lost-disk")
    };
    let (pyramid, remaining) = (data.path().join("pyramid"), data.further_journals());
    let lost = LostReplicas::find(disk, &pyramid, data.store(), data.lost_journals(), &remaining);
    let lost = lost.map_err(failed)?;
    if !lost.only_copies.is_empty() {
        let names = names_by_log(&lost.only_copies);
        let message = format!("the lost disk may have had the only complete copy of {names}");
        if !accepts_data_loss {
            return Err(Failure::failed(message).help(
                "mount the disk again, or add --accept-data-loss; partitions without another copy then begin \
                 without records, and `pyralog log restore` can save those that a bucket has",
            ));
        }
        tracing::warn!("{message}; those without another copy begin again without records");
    }
    lost.record(disk).map_err(failed)?;
    let replicas = lost.count() - lost.only_copies.len();
    tracing::warn!(replicas, "a disk is given up; its replicas are copied again from other nodes");
    Ok(())
}

/// Names each log, because the loss of one partition of `__programs` matters as much as that of many others.
fn names_by_log(partitions: &[String]) -> String {
    let log_of = |name: &'_ String| name.split('/').next().unwrap_or_default().to_owned();
    let describe = |of_log: &[String]| {
        let (log, count) = (log_of(&of_log[0]), of_log.len());
        let name =
            if count == 1 { of_log[0].clone() } else { format!("{count} partitions of {log}") };
        match log.as_str() {
            "__groups" => name + " (offsets of consumer groups, and transactions)",
            "__share_group_state" => name + " (share groups)",
            "__actors" => name + " (durable actors)",
            "__programs" => name + " (deployed programs)",
            _ => name,
        }
    };
    Vec::from_iter(partitions.chunk_by(|a, b| log_of(a) == log_of(b)).map(describe)).join(", ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_log_with_a_lost_copy_is_named() {
        let many = (0..20).map(|number| format!("rides/{number}"));
        let names = super::names_by_log(&Vec::from_iter(many.chain(["__programs/0".to_owned()])));
        assert_eq!(names, "20 partitions of rides, __programs/0 (deployed programs)");
    }
}
