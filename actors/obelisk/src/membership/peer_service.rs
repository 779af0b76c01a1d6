//! Answers the other Obelisks: Raft messages and hellos.

use super::discovery::is_rolled_back;
use super::hello::{ObeliskHello, ObeliskHelloReply, decode, encode};
use crate::handle::ObeliskHandle;
use crate::obelisk_group::ObeliskGroup;
use crate::peer_transport::{HELLO, RAFT_MESSAGE};
use pyralog_cluster::{LinkService, ServiceFuture};
use pyralog_consensus::RaftMember;
use pyralog_model::{StartToken, StoreId};

/// Serves the other Obelisks over the control link, under `CallServiceId::ObeliskPeers`.
#[derive(Clone)]
pub struct ObeliskPeerService {
    group: ObeliskGroup,
    me: RaftMember,
    tokens: Vec<StartToken>,
}

impl ObeliskPeerService {
    /// The service of the Obelisk behind `handle`. `me` has the address at which others reach it,
    /// `tokens` are the tokens of this start and of earlier ones.
    pub fn new(
        handle: &ObeliskHandle,
        me: RaftMember,
        tokens: Vec<StartToken>,
    ) -> ObeliskPeerService {
        ObeliskPeerService { group: handle.shared().group.clone(), me, tokens }
    }

    /// `None` while this Obelisk has not read its own state.
    fn answer_hello(&self, them: &ObeliskHello) -> Option<ObeliskHelloReply> {
        let from = hello(&self.group, &self.me, &self.tokens, self.group.discovered()?);
        let state = self.group.state().read();
        let node = state.directory.node_of_store(them.store);
        let token = node.and_then(|node| node.token);
        let raft_state = self.group.raft_state();
        let member = raft_state.members.iter().find(|member| member.member.store == them.store);
        let matched = member.and_then(|member| member.matched);
        let rolled_back = is_rolled_back(&from, them, token, matched);
        Some(ObeliskHelloReply { from, rolled_back })
    }
}

impl LinkService for ObeliskPeerService {
    fn call(&self, body: Vec<u8>) -> ServiceFuture {
        let this = self.clone();
        Box::pin(async move {
            match body.split_first() {
                Some((&RAFT_MESSAGE, message)) => this.group.raft().receive(message.to_vec()).await,
                Some((&HELLO, message)) => {
                    let reply = decode(message).and_then(|them| this.answer_hello(&them));
                    reply.map_or_else(Vec::new, |reply| encode(&reply))
                }
                _ => Vec::new(),
            }
        })
    }
}

/// The hello of this Obelisk.
pub(super) fn hello(
    group: &ObeliskGroup,
    me: &RaftMember,
    tokens: &[StartToken],
    discovered: Vec<StoreId>,
) -> ObeliskHello {
    let raft_state = group.raft_state();
    ObeliskHello {
        name: me.name.clone(),
        store: me.store,
        pristine: raft_state.pristine,
        discovered,
        last: (raft_state.last_term, raft_state.last_index),
        known: raft_state.knowledge,
        tokens: tokens.to_vec(),
    }
}
