//! The heartbeat: a call that also tells the ids that a node was assigned after the handshake.
//!
//! ```text
//!   call   0 16  sender's store     reply   0 16  cluster, 0 if not known
//!         16  8  sender's boot             16  4  node, 0 if not known
//!         24 20  as in the reply
//! ```

use crate::LinkIdentity;
use pyralog_model::{BootNumber, ClusterId, NodeNumber, StoreId};

pub(crate) const HEARTBEAT_SERVICE: u16 = crate::CallServiceId::Heartbeat as u16;

const IDS_BYTES: usize = 20;
const HEARTBEAT_BYTES: usize = 24 + IDS_BYTES;

/// Ids that a new node does not have at its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AssignedIds {
    pub cluster: Option<ClusterId>,
    pub node: Option<NodeNumber>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    pub store: StoreId,
    pub boot: BootNumber,
    pub ids: AssignedIds,
}

impl AssignedIds {
    pub(crate) fn of(identity: &LinkIdentity) -> AssignedIds {
        AssignedIds { cluster: identity.cluster, node: identity.node }
    }

    pub(crate) fn encode(&self) -> [u8; IDS_BYTES] {
        let mut out = [0; IDS_BYTES];
        out[..16].copy_from_slice(&self.cluster.map_or(0, |id| id.0).to_be_bytes());
        out[16..].copy_from_slice(&self.node.map_or(0, |node| node.0).to_be_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<AssignedIds> {
        let bytes: &[u8; IDS_BYTES] = bytes.try_into().ok()?;
        let cluster = u128::from_be_bytes(*bytes.first_chunk()?);
        let node = u32::from_be_bytes(*bytes.last_chunk()?);
        Some(AssignedIds {
            cluster: (cluster != 0).then_some(ClusterId(cluster)),
            node: (node != 0).then_some(NodeNumber(node)),
        })
    }
}

impl Heartbeat {
    pub(crate) fn of(identity: &LinkIdentity) -> Heartbeat {
        let ids = AssignedIds::of(identity);
        Heartbeat { store: identity.store, boot: identity.boot, ids }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEARTBEAT_BYTES);
        out.extend_from_slice(&self.store.0.to_be_bytes());
        out.extend_from_slice(&self.boot.0.to_be_bytes());
        out.extend_from_slice(&self.ids.encode());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Heartbeat> {
        let (store, rest) = bytes.split_first_chunk()?;
        let (boot, rest) = rest.split_first_chunk()?;
        Some(Heartbeat {
            store: StoreId(u128::from_be_bytes(*store)),
            boot: BootNumber(u64::from_be_bytes(*boot)),
            ids: AssignedIds::decode(rest)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_is_decoded_and_other_lengths_are_errors() {
        let ids = AssignedIds { cluster: Some(ClusterId(9)), node: None };
        let heartbeat = Heartbeat { store: StoreId(5), boot: BootNumber(6), ids };
        let bytes = heartbeat.encode();
        assert_eq!(Heartbeat::decode(&bytes), Some(heartbeat));
        for end in 0..bytes.len() {
            assert_eq!(Heartbeat::decode(&bytes[..end]), None);
        }
        assert_eq!(Heartbeat::decode(&[bytes, vec![0]].concat()), None);
    }
}
