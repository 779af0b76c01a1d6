//! The Obelisk of this node. Other nodes reach it over links, this node calls it directly.

use crate::node::{LocalObeliskSettings, NodeArguments};
use pyralog_behaviour::ChildSpec;
use pyralog_cluster::CallServiceId;
use pyralog_consensus::RaftMember;
use pyralog_counter::slots::SlotSource;
use pyralog_disk::{HealthLatch, RaftLogs};
use pyralog_model::{ClusterId, StartToken};
use pyralog_obelisk::{
    ClientService, LinkTransport, ObeliskArguments, ObeliskHandle, ObeliskLimits,
    ObeliskPeerService, obelisk_child,
};
use pyralog_pharaoh::{ObeliskEndpoint, Pharaoh};
use ractor::SpawnErr;
use std::path::Path;
use std::sync::Arc;

/// The handle of the Obelisk and the arguments of its actors.
pub(crate) struct LocalObelisk {
    pub(crate) handle: ObeliskHandle,
    settings: LocalObeliskSettings,
    me: RaftMember,
    tokens: Vec<StartToken>,
}

impl LocalObelisk {
    /// Offers the services of the Obelisk to other nodes. They are available when its actors run.
    pub(crate) fn new(arguments: &NodeArguments, settings: &LocalObeliskSettings) -> LocalObelisk {
        let lease_term_ms = u32::try_from(settings.lease_term.as_millis()).unwrap_or(u32::MAX);
        let limits = ObeliskLimits { lease_term_ms, ..ObeliskLimits::default() };
        let handle = ObeliskHandle::new(arguments.store, Arc::clone(&arguments.clock), limits);
        let me = RaftMember {
            store: arguments.store,
            name: arguments.name.0.clone(),
            endpoint: settings.endpoint.clone(),
        };
        let mut tokens = arguments.registration.presented.clone();
        tokens.push(arguments.registration.next);
        let peer_service = ObeliskPeerService::new(&handle, me.clone(), tokens.clone());
        arguments.links.serve(CallServiceId::Obelisk, Arc::new(ClientService::new(handle.clone())));
        arguments.links.serve(CallServiceId::ObeliskPeers, Arc::new(peer_service));
        LocalObelisk { handle, settings: settings.clone(), me, tokens }
    }

    /// The endpoint for calls from this process.
    pub(crate) fn endpoint(&self) -> ObeliskEndpoint {
        ObeliskEndpoint { name: "this node".to_owned(), service: Arc::new(self.handle.clone()) }
    }

    /// The supervisor of its actors.
    pub(crate) fn child(
        self,
        arguments: &NodeArguments,
        pharaoh: &Pharaoh,
        health: &HealthLatch,
        slots: Arc<dyn SlotSource>,
    ) -> Result<ChildSpec, SpawnErr> {
        let LocalObelisk { handle, settings, me, tokens } = self;
        let logs = open_logs(arguments, &arguments.data_dir.join("obelisk"), health);
        Ok(obelisk_child(ObeliskArguments {
            handle,
            pharaoh: pharaoh.clone(),
            disk: Arc::clone(&arguments.disk),
            clock: Arc::clone(&arguments.clock),
            data_dir: arguments.data_dir.clone(),
            logs: logs.map_err(SpawnErr::StartupFailed)?,
            me,
            endpoints: arguments.pharaoh_endpoints.clone(),
            transport: Arc::new(LinkTransport::new(arguments.links.clone())),
            tokens,
            cluster: arguments.cluster.unwrap_or_else(|| ClusterId(arguments.entropy.next_u128())),
            timing: settings.timing,
            arena: settings.arena,
            slots,
            health: health.clone(),
        }))
    }
}

fn open_logs(
    arguments: &NodeArguments,
    folder: &Path,
    health: &HealthLatch,
) -> Result<RaftLogs, ractor::ActorProcessingErr> {
    tokio::task::block_in_place(|| {
        arguments.disk.create_dir_all(folder)?;
        arguments.disk.sync_dir(&arguments.data_dir)?;
        let path = folder.join("groups.redb");
        Ok(RaftLogs::start(Arc::clone(&arguments.disk), &path, health.clone())?)
    })
}
