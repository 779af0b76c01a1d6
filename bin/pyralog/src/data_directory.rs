//! Opens the data directory and the disks of a node, and gives up lost disks.

use crate::config::NodeSettings;
use pyralog_datadir::{DataDirectory, DiskRequest, ExpectedIdentity};
use pyralog_directory::FeatureLevel;
use pyralog_env::{Disk, RealDisk, RealEntropy, ReserveDisk};
use pyralog_log::has_records;
use pyralog_partition::LostReplicas;
use pyralog_text::failure::{Failure, FailureStatus};
use std::path::PathBuf;
use std::sync::Arc;

/// The most partitions that a message names.
const NAMES_MAX: usize = 10;

/// The disks that the operator gives up at this start.
#[derive(Debug, Clone, Default)]
pub struct LostDisks {
    pub paths: Vec<PathBuf>,
    /// Partitions without another copy may begin again without records.
    pub accepts_data_loss: bool,
}

/// Also returns the disk through which the node must use its files.
pub fn open_data_directory(
    settings: &NodeSettings,
    lost: &LostDisks,
) -> Result<(DataDirectory, Arc<dyn Disk>), Failure> {
    let disks = disk_request(settings, lost)?;
    let further = disks.as_ref().map_or(&[][..], |request| &request.folders);
    let disk = ReserveDisk::new(Arc::new(RealDisk), &settings.data_dir, further, has_records);
    disk.make_room_for_start();
    let disk: Arc<dyn Disk> = Arc::new(disk);
    // If there are several Obelisks, their first leader creates the cluster.
    let creates_cluster = settings.obelisk.is_some() && settings.pharaoh_endpoints.is_empty();
    let (name, cluster, roles) = (settings.name.clone(), settings.cluster, settings.roles());
    let expected = ExpectedIdentity { name, roles, cluster, creates_cluster, disks };
    let mut data =
        DataDirectory::open(Arc::clone(&disk), &settings.data_dir, &expected, &RealEntropy)?;
    if !data.lost_journals().is_empty() {
        give_up_replicas(&*disk, &data, lost.accepts_data_loss)?;
    }
    data.attach_disks()?;
    if !data.was_clean() {
        tracing::info!(boot = data.boot().0, "the last shutdown was not clean; recovering");
    }
    Ok((data, disk))
}

fn disk_request(settings: &NodeSettings, lost: &LostDisks) -> Result<Option<DiskRequest>, Failure> {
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
        let mut names = lost.only_copies[..lost.only_copies.len().min(NAMES_MAX)].join(", ");
        if lost.only_copies.len() > NAMES_MAX {
            names += &format!(" and {} more", lost.only_copies.len() - NAMES_MAX);
        }
        let message = format!("the lost disk had the only copy of {names}");
        if !accepts_data_loss {
            return Err(Failure::failed(message).help(
                "mount the disk again, or add --accept-data-loss to begin these partitions without records",
            ));
        }
        tracing::warn!("{message}; these partitions begin again without records");
    }
    lost.record(disk).map_err(failed)?;
    let replicas = lost.count() - lost.only_copies.len();
    tracing::warn!(replicas, "a disk is given up; its replicas are copied again from other nodes");
    Ok(())
}
