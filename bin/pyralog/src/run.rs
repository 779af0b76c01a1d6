//! Runs a node with the settings from flags, environment and file.

mod process;

use crate::Simulation;
use crate::config::NodeSettings;
use crate::node_flags::NodeFlags;
use process::{RunParameters, run_node};
use pyralog_datadir::TemporaryDirectory;
use pyralog_env::{RealDisk, RealEntropy};
use pyralog_text::failure::{Failure, FailureStatus};
use std::sync::Arc;

/// Runs `pyralog` without a subcommand: a node with the configured data directory.
pub fn node(flags: NodeFlags, simulation: Option<Arc<dyn Simulation>>) -> Result<(), Failure> {
    let (mut settings, config) = NodeSettings::load(&flags.config_layers(flags.dev_defaults))?;
    settings.security.is_dev = flags.dev_defaults;
    in_runtime(RunParameters {
        settings,
        config,
        random_ports: false,
        dev: false,
        demo: false,
        mirror: false,
        temporary: false,
        debug_faults: flags.debug_faults,
        restored: flags.restored,
        lost_disks: flags.lost_disks(),
        end_with: flags.end_with,
        simulation,
    })
}

/// Runs `pyralog dev`: a node with a temporary data directory, unless one is given.
pub fn dev(
    flags: NodeFlags,
    random_ports: bool,
    demo: bool,
    mirror: Option<&str>,
    simulation: Option<Arc<dyn Simulation>>,
) -> Result<(), Failure> {
    let roles = flags.roles();
    if !(roles.obelisk && roles.pyramid) {
        let message = "`dev` runs both roles in one process";
        return Err(Failure::new(FailureStatus::Usage, message)
            .help("omit --role, or start a node with one role by `pyralog --role ROLE`"));
    }
    let (mut settings, config) = NodeSettings::load(&flags.config_layers(true))?;
    settings.security.is_dev = true;
    if (demo || mirror.is_some()) && settings.is_secure() {
        let message =
            format!("--{} needs a node without logins", if demo { "demo" } else { "mirror" });
        return Err(Failure::new(FailureStatus::Usage, message)
            .help("omit --secure, and listen on loopback or add --insecure"));
    }
    if flags.data_dir.is_none() && settings.pyramid.as_ref().is_some_and(|it| !it.disks.is_empty())
    {
        let message = "further disks need a data directory that stays";
        return Err(Failure::new(FailureStatus::Usage, message).help("add --data-dir"));
    }
    let temporary = match flags.data_dir {
        Some(_) => None,
        None => Some(TemporaryDirectory::create(&RealDisk, &std::env::temp_dir(), &RealEntropy)?),
    };
    if let Some(temporary) = &temporary {
        settings.data_dir = temporary.path().to_owned();
        // Use a constant name instead of the host name.
        settings.name.get_or_insert_with(|| "dev".into());
    }
    if let Some((bootstrap, pyramid)) = mirror.zip(settings.pyramid.as_mut()) {
        pyramid.mirror_sources_dir =
            Some(crate::dev_mirror::write_source(&settings.data_dir, bootstrap)?);
    }
    let parameters = RunParameters {
        settings,
        config,
        random_ports,
        mirror: mirror.is_some(),
        dev: true,
        demo,
        temporary: temporary.is_some(),
        debug_faults: flags.debug_faults,
        restored: flags.restored,
        lost_disks: flags.lost_disks(),
        end_with: flags.end_with,
        simulation,
    };
    let outcome = in_runtime(parameters);
    // Keep the files for analysis if the store has failed.
    match temporary {
        Some(temporary) if !matches!(&outcome, Err(failure) if failure.status == FailureStatus::StorageFailed) => {
            outcome.and(temporary.remove(&RealDisk).map_err(Failure::from))
        }
        _ => outcome,
    }
}

fn in_runtime(parameters: RunParameters) -> Result<(), Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(pyramid) = &parameters.settings.pyramid {
        builder.worker_threads(pyramid.shares.runtime_threads);
    }
    let runtime = builder
        .enable_all()
        .thread_name("pyralog")
        // Idle blocking threads take turns. With tokio's 10 s, a light load keeps all threads of a burst.
        .thread_keep_alive(std::time::Duration::from_millis(500))
        .build()
        .map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    runtime.block_on(run_node(parameters))
}
