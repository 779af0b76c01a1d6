//! The actor that makes this Obelisk a member of the Raft group. After a start it discovers the
//! other Obelisks, then founds the group with them or takes part in it. It also executes changes of
//! the membership.
//!
//! - `hello`: the messages between two Obelisks; `discovery`: the decisions that follow;
//! - `peer_service`: answers the other Obelisks;
//! - `changes`: lists, adds and removes members.

mod changes;
mod discovery;
mod hello;
mod peer_service;

pub use peer_service::ObeliskPeerService;

use self::changes::MembershipChanges;
use self::discovery::{
    JoinDecision, PeerReply, decide_for_member, decide_for_new, discovered_stores,
};
use self::hello::{ObeliskHello, ObeliskHelloReply, decode, encode};
use crate::actor_slot::ObeliskActorSlot;
use crate::obelisk_group::ObeliskGroup;
use crate::peer_transport::{HELLO, ObeliskPeerTransport};
use futures::future::join_all;
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_consensus::{RaftMember, RaftRole, ReplicaAdmission};
use pyralog_directory::DirectoryCommand;
use pyralog_model::{ApiError, ClusterId, NodeName, StartToken, StoreId};
use pyralog_pharaoh::ObeliskView;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How long an Obelisk may take to reply to a hello.
const HELLO_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval between rounds of discovery.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(50);
/// How long a majority that answers waits for the rest, who may know more.
const WAIT_FOR_ALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it may take to store what the other Obelisks know. The disk may be full.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

type Reply<T> = RpcReplyPort<Result<T, ApiError>>;

#[derive(RactorMessage)]
pub(crate) enum MembershipMessage {
    /// A round of discovery has ended.
    Discovered(DiscoveryResult),
    /// The marker file could not be written.
    MarkFailed(std::io::Error),
    List(Reply<Vec<ObeliskView>>),
    /// Makes an Obelisk that has joined the cluster a voter.
    Add {
        name: NodeName,
        reply: Reply<Vec<ObeliskView>>,
    },
    Remove {
        name: NodeName,
        reply: Reply<Vec<ObeliskView>>,
    },
    Observe(RpcReplyPort<ActorSnapshot>),
}

/// The replies of all other Obelisks, with their addresses.
pub(crate) struct DiscoveryResult(Vec<(String, PeerReply)>);

impl From<Observe> for MembershipMessage {
    fn from(Observe(reply): Observe) -> MembershipMessage {
        MembershipMessage::Observe(reply)
    }
}

#[derive(Clone)]
pub(crate) struct MembershipArguments {
    pub(crate) group: ObeliskGroup,
    pub(crate) transport: Arc<dyn ObeliskPeerTransport>,
    /// This Obelisk, with the address at which others reach it.
    pub(crate) me: RaftMember,
    /// The addresses of the Obelisks in the configuration.
    pub(crate) endpoints: Vec<String>,
    /// The tokens of this start and of earlier ones.
    pub(crate) tokens: Vec<StartToken>,
    /// The id of the cluster, if it has to be founded.
    pub(crate) cluster: ClusterId,
    /// Writes the marker file, which proves that this Obelisk has belonged to a group.
    pub(crate) mark: Arc<dyn Fn() -> std::io::Result<()> + Send + Sync>,
    pub(crate) slot: ObeliskActorSlot<MembershipMessage>,
    pub(crate) vitals: Vitals,
}

pub(crate) struct MembershipActor;

pub(crate) struct MembershipActorState {
    arguments: MembershipArguments,
    changes: MembershipChanges,
    discovered: Vec<StoreId>,
    started: Instant,
    /// This Obelisk takes part in the group, or waits to be added.
    has_joined: bool,
    /// Why it has not joined yet.
    waits_for: &'static str,
    tasks: Vec<JoinHandle<()>>,
}

impl Actor for MembershipActor {
    type Msg = MembershipMessage;
    type State = MembershipActorState;
    type Arguments = MembershipArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<MembershipMessage>,
        arguments: MembershipArguments,
    ) -> Result<MembershipActorState, ActorProcessingErr> {
        arguments.slot.set(myself.clone());
        arguments.group.set_discovered(Vec::new());
        let found_cluster = found_cluster(arguments.group.clone(), arguments.cluster);
        let marking = mark_when_used(&arguments, myself.clone());
        // A disk cannot be restored under a running process. So after a restart of this actor the
        // Obelisk just continues.
        let raft = arguments.group.raft();
        let has_joined = raft.is_admitted() && !raft.state().pristine;
        let mut state = MembershipActorState {
            changes: MembershipChanges::new(
                arguments.group.clone(),
                Arc::clone(&arguments.transport),
                arguments.me.store,
            ),
            arguments,
            discovered: Vec::new(),
            started: Instant::now(),
            has_joined,
            waits_for: "",
            tasks: vec![tokio::spawn(found_cluster), marking],
        };
        if !has_joined {
            state.discover(&myself, Duration::ZERO);
        }
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<MembershipMessage>,
        message: MembershipMessage,
        state: &mut MembershipActorState,
    ) -> Result<(), ActorProcessingErr> {
        state.arguments.vitals.handled();
        match message {
            MembershipMessage::Discovered(result) => return state.join(&myself, result).await,
            MembershipMessage::MarkFailed(error) => {
                return Err(format!("the marker file of the Raft group: {error}").into());
            }
            MembershipMessage::List(reply) => state.changes.list(reply),
            MembershipMessage::Add { name, reply } => state.changes.add(name, reply),
            MembershipMessage::Remove { name, reply } => state.changes.remove(name, reply),
            MembershipMessage::Observe(reply) => state.observe(reply),
        }
        Ok(())
    }
}

impl MembershipActorState {
    /// The addresses of all other members of the group, and of the configured Obelisks. The stored
    /// members may be outdated.
    fn other_endpoints(&self) -> BTreeSet<String> {
        let MembershipArguments { group, me, endpoints, .. } = &self.arguments;
        let members = group.raft_state().members.into_iter().map(|state| state.member);
        let members = members.filter(|member| member.store != me.store).map(|m| m.endpoint);
        members.chain(endpoints.iter().cloned()).collect()
    }

    /// Starts a round of discovery after `wait`.
    fn discover(&mut self, myself: &ActorRef<MembershipMessage>, wait: Duration) {
        let MembershipArguments { group, transport, me, tokens, .. } = &self.arguments;
        let hello = peer_service::hello(group, me, tokens, self.discovered.clone());
        let call: Arc<[u8]> = hello_call(&hello).into();
        let (others, myself) = (self.other_endpoints(), myself.clone());
        let (transport, store) = (Arc::clone(transport), me.store);
        self.tasks.push(tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            let replies = others.into_iter().map(|endpoint| {
                let (transport, call) = (Arc::clone(&transport), Arc::clone(&call));
                async move {
                    let reply = say_hello(&*transport, &endpoint, store, &call).await;
                    (endpoint, reply)
                }
            });
            let result = DiscoveryResult(join_all(replies).await);
            let _ = myself.cast(MembershipMessage::Discovered(result));
        }));
        self.tasks.retain(|task| !task.is_finished());
    }

    async fn join(
        &mut self,
        myself: &ActorRef<MembershipMessage>,
        DiscoveryResult(result): DiscoveryResult,
    ) -> Result<(), ActorProcessingErr> {
        if self.has_joined {
            return Ok(());
        }
        let replies: Vec<PeerReply> = result.iter().map(|(_, reply)| reply.clone()).collect();
        let raft = self.arguments.group.raft().clone();
        // Store this before anything else: the Obelisks that know it may be down the next time.
        for reply in replies.iter().filter_map(PeerReply::answer) {
            raft.learn(reply.from.known, STORE_TIMEOUT).await;
        }
        let (me, raft_state) = (self.arguments.me.store, raft.state());
        // An Obelisk that has only stored what others know is not a member either.
        let decision = match raft_state.members.is_empty() {
            true => decide_for_new(me, &replies),
            false => {
                let voters = raft_state.members.iter().filter(|member| member.voter);
                let voters: Vec<StoreId> = voters.map(|voter| voter.member.store).collect();
                let wait_for_all = self.started.elapsed() < WAIT_FOR_ALL_TIMEOUT;
                decide_for_member(&voters, &replies, wait_for_all)
            }
        };
        self.discovered = discovered_stores(me, &replies);
        self.arguments.group.set_discovered(self.discovered.clone());
        match decision {
            JoinDecision::Wait(cause) => {
                self.set_waits_for(cause);
                self.discover(myself, DISCOVERY_INTERVAL);
                return Ok(());
            }
            JoinDecision::RolledBack { reported_by } => {
                return Err(format!(
                    "{reported_by} reports that this data directory is an old state of this Obelisk: \
                     votes and entries are missing, so it must not vote. Restore the newest copy, or \
                     remove this Obelisk (pyralog obelisk remove) and add it with an empty directory"
                )
                .into());
            }
            JoinDecision::Found(stores) => {
                let members = self.founding_members(&stores, &result);
                raft.admit(ReplicaAdmission::AllAnswered);
                if let Err(error) = raft.bootstrap(members).await {
                    // The replica may not have started yet.
                    tracing::debug!(%error, "the group is not founded yet");
                    self.discover(myself, DISCOVERY_INTERVAL);
                    return Ok(());
                }
            }
            JoinDecision::Join => {
                let is_member = !raft_state.members.is_empty();
                raft.admit(match is_member && replies.contains(&PeerReply::Missing) {
                    true => ReplicaAdmission::SomeUnreachable,
                    false => ReplicaAdmission::AllAnswered,
                });
            }
        }
        self.has_joined = true;
        self.set_waits_for("");
        Ok(())
    }

    fn founding_members(
        &self,
        stores: &[StoreId],
        result: &[(String, PeerReply)],
    ) -> Vec<RaftMember> {
        let me = &self.arguments.me;
        // If the configuration contains this Obelisk, the others know it by that address.
        let own = result.iter().find(|(_, reply)| *reply == PeerReply::Itself);
        let endpoint = own.map_or(&me.endpoint, |(endpoint, _)| endpoint).clone();
        let mut members = vec![RaftMember { endpoint, ..me.clone() }];
        members.extend(result.iter().filter_map(|(endpoint, reply)| {
            let ObeliskHelloReply { from, .. } = reply.answer()?;
            let (name, endpoint) = (from.name.clone(), endpoint.clone());
            Some(RaftMember { store: from.store, name, endpoint })
        }));
        members.retain(|member| stores.contains(&member.store));
        members.sort_unstable_by_key(|member| member.store);
        members.dedup_by_key(|member| member.store);
        members
    }

    /// Logs each new cause once.
    fn set_waits_for(&mut self, cause: &'static str) {
        if std::mem::replace(&mut self.waits_for, cause) != cause && !cause.is_empty() {
            tracing::info!("this Obelisk does not take part yet: {cause}");
        }
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let vitals = &self.arguments.vitals;
        let raft_state = self.arguments.group.raft_state();
        vitals.set_state(match raft_state.role {
            _ if !self.has_joined => "waiting",
            RaftRole::Leader => "leader",
            RaftRole::Follower => "follower",
            RaftRole::Candidate => "candidate",
            RaftRole::Learner if raft_state.pristine => "joined",
            RaftRole::Learner => "learner",
            RaftRole::Away => "away",
        });
        vitals.set_detail("term", raft_state.term.to_string());
        vitals.set_detail("members", raft_state.members.len().to_string());
        vitals.set_detail("waits_for", self.waits_for.to_owned());
        let _ = reply.send(vitals.snapshot());
    }
}

impl Drop for MembershipActorState {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Writes the marker file as soon as the group has stored anything.
fn mark_when_used(
    arguments: &MembershipArguments,
    myself: ActorRef<MembershipMessage>,
) -> JoinHandle<()> {
    let mut raft_states = arguments.group.raft().watch();
    let mark = Arc::clone(&arguments.mark);
    tokio::spawn(async move {
        if raft_states.wait_for(|state| !state.pristine).await.is_ok()
            && let Err(error) = tokio::task::block_in_place(|| mark())
        {
            let _ = myself.cast(MembershipMessage::MarkFailed(error));
        }
    })
}

async fn say_hello(
    transport: &dyn ObeliskPeerTransport,
    endpoint: &str,
    me: StoreId,
    call: &[u8],
) -> PeerReply {
    let store = *transport.linked_store(endpoint).borrow();
    match store {
        Some(store) if store == me => PeerReply::Itself,
        None => PeerReply::Missing,
        Some(store) => {
            let answer = transport.call(endpoint, call.to_vec(), HELLO_TIMEOUT).await;
            let reply = answer.ok().and_then(|bytes| decode::<ObeliskHelloReply>(&bytes));
            let reply = reply.filter(|reply| reply.from.store == store);
            reply.map_or(PeerReply::Missing, PeerReply::Answered)
        }
    }
}

fn hello_call(hello: &ObeliskHello) -> Vec<u8> {
    let mut call = vec![HELLO];
    call.extend(encode(hello));
    call
}

/// The first leader gives the cluster its id. This is the first command of the directory.
async fn found_cluster(group: ObeliskGroup, cluster: ClusterId) {
    let mut raft_states = group.raft().watch();
    loop {
        let leads = raft_states.wait_for(|state| state.role == RaftRole::Leader && state.ready);
        if leads.await.is_err() || group.state().read().directory.cluster().is_some() {
            return;
        }
        match group.change_directory(DirectoryCommand::FoundCluster { cluster }).await {
            Ok(_) => return,
            // Another Obelisk may lead now. If not, this one tries again.
            Err(error) => tracing::debug!(%error, "the cluster is not founded yet"),
        }
        tokio::time::sleep(DISCOVERY_INTERVAL).await;
    }
}
