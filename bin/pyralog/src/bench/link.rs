//! `bench link`: the cost of calls to an Obelisk in another process. Echo and lease calls
//! alternate on the same link, so that they can be compared.

mod obelisk_process;

use super::bench_store::temporary_path;
use super::{LatencyHistogram, MeasurementReport};
use clap::Args;
use obelisk_process::ObeliskProcess;
use pyralog_behaviour::{SupervisionTree, Supervisor, SupervisorSpec};
use pyralog_client::flags::OutputFlag;
use pyralog_cluster::{LinkArguments, LinkIdentity, LinkSettings, Links, link_child};
use pyralog_directory::Roles;
use pyralog_env::{Clock, Entropy, RealClock, RealEntropy};
use pyralog_model::{
    ApiError, BootNumber, CounterMode, CounterNumber, LogicalTime, NodeName, StartToken, StoreId,
};
use pyralog_pharaoh::{
    CALL_TIMEOUT, DirectoryHub, NodeStart, ObeliskEndpoint, ObeliskRequest, ObeliskResponse,
    Pharaoh, PharaohOptions, RemoteObelisk,
};
use pyralog_text::failure::Failure;
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct LinkBench {
    /// Directory for the temporary data of the Obelisk
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub dir: PathBuf,
    /// Round trips per kind of call
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub round_trips: u32,
    #[command(flatten)]
    pub output: OutputFlag,
}

/// Values of one lease: as many as an allocator requests at first.
const LEASE_VALUES: u32 = 1_000;
const ECHO_BYTES: usize = 64;
/// Leases of lanes are rarer, since each one is written to the directory and synced.
const ROUND_TRIPS_PER_LANE_LEASE: u32 = 50;
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(arguments: &LinkBench) -> Result<MeasurementReport, Failure> {
    let obelisk = ObeliskProcess::start(&temporary_path(&arguments.dir, "link")).await?;
    let client = LinkClient::connect(&obelisk).await?;
    let found = client.measure(arguments.round_trips).await;
    client.tree.shutdown(Duration::from_secs(5)).await.map_err(Failure::failed)?;
    let found = found.map_err(Failure::failed)?;
    let [echo, claim, lane] =
        [&found.echo, &found.claim, &found.lane].map(LatencyHistogram::percentiles);
    let settings = json!({
        "round_trips": arguments.round_trips, "echo_bytes": ECHO_BYTES,
        "lease_values": LEASE_VALUES, "lanes_every": ROUND_TRIPS_PER_LANE_LEASE,
    });
    Ok(MeasurementReport::new("link", settings, Some(&arguments.dir))
        .with_value("echo_p50_ms", echo.p50)
        .with_value("echo_p99_ms", echo.p99)
        .with_value("lease_p50_ms", claim.p50)
        .with_value("lease_p99_ms", claim.p99)
        .with_value("lease_to_echo_ratio", claim.p50 / echo.p50)
        .with_value("lane_p50_ms", lane.p50)
        .with_value("lane_p99_ms", lane.p99))
}

#[derive(Default)]
struct LinkLatencies {
    echo: LatencyHistogram,
    claim: LatencyHistogram,
    lane: LatencyHistogram,
}

/// This process's end of the link. To the Obelisk it is a Pyramid.
struct LinkClient {
    tree: SupervisionTree,
    clock: Arc<dyn Clock>,
    pharaoh: Pharaoh,
    /// Calls without the retries and caches of `Pharaoh`.
    endpoint: ObeliskEndpoint,
    start: NodeStart,
}

impl LinkClient {
    async fn connect(obelisk: &ObeliskProcess) -> Result<LinkClient, Failure> {
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        let entropy: Arc<dyn Entropy> = Arc::new(RealEntropy);
        let store = StoreId(u128::from(RealEntropy.next_u64()) + 1);
        let roles = Roles { obelisk: false, pyramid: true };
        let links = Links::new(LinkSettings {
            identity: LinkIdentity { cluster: None, node: None, store, boot: BootNumber(1), roles },
            cookie: obelisk.cookie()?,
            clock: Arc::clone(&clock),
            entropy: Arc::clone(&entropy),
        });
        let child = link_child(LinkArguments { links: links.clone(), listener: None });
        let spec = SupervisorSpec::one_for_one(vec![child]);
        let started = Supervisor::start("bench", spec, Arc::clone(&clock), None).await;
        let (root, _) = started.map_err(Failure::failed)?;
        let endpoint = RemoteObelisk::endpoint(links.dial(obelisk.address()));
        let pharaoh = Pharaoh::new(PharaohOptions {
            endpoints: vec![endpoint.clone()],
            hub: DirectoryHub::default(),
            clock: Arc::clone(&clock),
            entropy,
        });
        let start = NodeStart {
            name: NodeName("bench".to_owned()),
            store,
            roles,
            presented: Vec::new(),
            next: StartToken(1),
            advertised: Default::default(),
        };
        Ok(LinkClient { tree: SupervisionTree::new(root), clock, pharaoh, endpoint, start })
    }

    async fn measure(&self, round_trips: u32) -> Result<LinkLatencies, ApiError> {
        let joined =
            tokio::time::timeout(JOIN_TIMEOUT, self.pharaoh.join(self.start.clone())).await;
        let member = joined.map_err(|_| ApiError::unavailable("the Obelisk of the bench"))??;
        let counter = self.create_leased_counter().await?;
        let claim = ObeliskRequest::ClaimValues { counter, count: LEASE_VALUES };
        let lane = ObeliskRequest::LeaseLane {
            node: member.node,
            incarnation: member.incarnation,
            floor: LogicalTime(0),
        };
        let mut found = LinkLatencies::default();
        for round_trip in 0..round_trips {
            self.timed_call(ObeliskRequest::Echo(vec![0; ECHO_BYTES]), &mut found.echo).await?;
            self.timed_call(claim.clone(), &mut found.claim).await?;
            if round_trip % ROUND_TRIPS_PER_LANE_LEASE == 0 {
                self.timed_call(lane.clone(), &mut found.lane).await?;
            }
        }
        Ok(found)
    }

    async fn create_leased_counter(&self) -> Result<CounterNumber, ApiError> {
        let name = "bench".parse().expect("a good name");
        let create = ObeliskRequest::CreateCounter { name, mode: CounterMode::Leased };
        match self.pharaoh.call(create, CALL_TIMEOUT).await? {
            ObeliskResponse::CounterCreated { number, .. } => Ok(number),
            _ => Err(ApiError::unavailable("the Obelisk's counter")),
        }
    }

    async fn timed_call(
        &self,
        request: ObeliskRequest,
        latency: &mut LatencyHistogram,
    ) -> Result<(), ApiError> {
        let before = self.clock.monotonic();
        self.endpoint.service.call(request).await?;
        latency.record(self.clock.monotonic().since(before));
        Ok(())
    }
}
