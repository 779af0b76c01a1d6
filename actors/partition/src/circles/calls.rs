//! The calls between the Pyramids of a circle, and their bytes.
//!
//! ```text
//!   call   number of the circle u64 · kind u8 · request        numbers are little-endian
//! ```
//!
//! A node that is not part of the circle, or cannot answer now, responds with no bytes. The
//! exception is a lease, which it must refuse: there no bytes mean that the node knows no leases.

use super::admission::StoreLoss;
use super::leaders::CircleLeaders;
use super::{MemberReport, Report};
use pyralog_cluster::{CallServiceId, NodeMessage, NodeRequest};
use pyralog_consensus::GroupKnowledge;
use pyralog_model::{Offset, PartitionId, StoreId};
use pyralog_ouroboros::{CatchUp, CircleNumber};
use serde::{Deserialize, Serialize};

/// The kind of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum CallKind {
    Raft = 0,
    Propose = 1,
    Reports = 2,
    Orders = 3,
    Leaders = 4,
    Knowledge = 5,
    Lease = 6,
}

/// A request to another store of a circle.
pub(super) trait CircleRequest: NodeMessage {
    const KIND: CallKind;
    type Response: NodeMessage;
}

/// A request with its circle.
pub(super) struct CircleCall<R>(pub(super) CircleNumber, pub(super) R);

/// A message of the Raft group, or the response to one. `pyralog_consensus` has encoded it.
pub(super) struct RaftMessage(pub(super) Vec<u8>);

/// An encoded command for the configuration table. Only the leader accepts it.
pub(super) struct ProposeRequest(pub(super) Vec<u8>);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ProposeResponse {
    /// The command is committed. The table's answer is empty unless the table has refused it.
    Committed(Vec<u8>),
    NotCommitted,
}

/// Reports of members to the controller. The response is false if the node has no controller.
pub(super) struct ReportsRequest(pub(super) Vec<MemberReport>);

/// Follows the reports that earlier releases know. They neither send nor read it.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct ReportsExtension {
    /// `committed` and `has_crashed` of each `Sealed`, in order.
    sealed: Vec<(Offset, bool)>,
    lost_logs: Vec<MemberReport>,
}

/// Orders of the controller to learners.
#[derive(Serialize, Deserialize)]
pub(super) struct OrdersRequest(pub(super) Vec<(PartitionId, CatchUp)>);

/// Asks for the leaders of all partitions. The response waits a while for the table to change.
pub(super) struct LeadersRequest {
    pub(super) known_version: u64,
}

pub(super) enum LeadersResponse {
    Changed(CircleLeaders),
    Unchanged,
}

/// Asks for the votes and entries of the Raft group that the other replica knows.
#[derive(Serialize, Deserialize)]
pub(super) struct KnowledgeRequest;

pub(super) struct KnowledgeResponse {
    pub(super) known: GroupKnowledge,
    /// Earlier releases omit it.
    pub(super) loss: StoreLoss,
}

/// Asks for a read lease.
pub(super) struct LeaseRequest {
    pub(super) holder: StoreId,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum LeaseGrant {
    /// The lease is valid once the holder's table has this version.
    Granted {
        version: u64,
    },
    Refused,
    /// The store runs an earlier release, which knows no leases.
    NotSupported,
}

macro_rules! circle_requests {
    ($($kind:ident: $request:ty => $response:ty,)*) => {
        $(impl CircleRequest for $request {
            const KIND: CallKind = CallKind::$kind;
            type Response = $response;
        })*

        const KINDS: &[CallKind] = &[$(CallKind::$kind),*];
    };
}

circle_requests! {
    Raft: RaftMessage => RaftMessage,
    Propose: ProposeRequest => ProposeResponse,
    Reports: ReportsRequest => bool,
    Orders: OrdersRequest => (),
    Leaders: LeadersRequest => LeadersResponse,
    Knowledge: KnowledgeRequest => KnowledgeResponse,
    Lease: LeaseRequest => LeaseGrant,
}

/// The circle, the kind and the request of a call.
pub(super) fn split_call(call: &[u8]) -> Option<(CircleNumber, CallKind, &[u8])> {
    let (circle, call) = call.split_first_chunk::<8>()?;
    let (kind, request) = call.split_first()?;
    let kind = KINDS.iter().find(|known| **known as u8 == *kind)?;
    Some((CircleNumber(u64::from_le_bytes(*circle)), *kind, request))
}

/// Decodes a request, and encodes the response of `handler`.
pub(super) async fn respond<R: CircleRequest, F: Future<Output = Option<R::Response>>>(
    request: &[u8],
    handler: impl FnOnce(R) -> F,
) -> Option<Vec<u8>> {
    Some(handler(R::decode(request)?).await?.encode())
}

impl<R: CircleRequest> NodeRequest for CircleCall<R> {
    const SERVICE: CallServiceId = CallServiceId::Circles;
    type Response = R::Response;
}

impl<R: CircleRequest> NodeMessage for CircleCall<R> {
    fn encode(&self) -> Vec<u8> {
        let CircleCall(circle, request) = self;
        [&circle.0.to_le_bytes()[..], &[R::KIND as u8], &request.encode()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<CircleCall<R>> {
        let (circle, _, request) = split_call(bytes).filter(|(_, kind, _)| *kind == R::KIND)?;
        Some(CircleCall(circle, R::decode(request)?))
    }
}

impl NodeMessage for RaftMessage {
    fn encode(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn decode(bytes: &[u8]) -> Option<RaftMessage> {
        Some(RaftMessage(bytes.to_vec()))
    }
}

impl NodeMessage for ProposeRequest {
    fn encode(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn decode(bytes: &[u8]) -> Option<ProposeRequest> {
        Some(ProposeRequest(bytes.to_vec()))
    }
}

impl NodeMessage for ProposeResponse {
    fn encode(&self) -> Vec<u8> {
        match self {
            ProposeResponse::Committed(answer) => [&[1], &answer[..]].concat(),
            ProposeResponse::NotCommitted => vec![0],
        }
    }

    fn decode(bytes: &[u8]) -> Option<ProposeResponse> {
        Some(match bytes {
            [1, answer @ ..] => ProposeResponse::Committed(answer.to_vec()),
            _ => ProposeResponse::NotCommitted,
        })
    }
}

impl NodeMessage for ReportsRequest {
    fn encode(&self) -> Vec<u8> {
        let (mut reports, mut extension) = (Vec::new(), ReportsExtension::default());
        for &report in &self.0 {
            match report.report {
                Report::LogLost(_) => extension.lost_logs.push(report),
                Report::Sealed(sealed) => {
                    extension.sealed.push((sealed.committed, sealed.has_crashed));
                    reports.push(report);
                }
                _ => reports.push(report),
            }
        }
        match extension == ReportsExtension::default() {
            true => reports.encode(),
            false => (reports, extension).encode(),
        }
    }

    fn decode(bytes: &[u8]) -> Option<ReportsRequest> {
        let (mut reports, rest): (Vec<MemberReport>, _) = postcard::take_from_bytes(bytes).ok()?;
        let extension = ReportsExtension::decode(rest).unwrap_or_default();
        let mut fields = extension.sealed.into_iter();
        for report in &mut reports {
            if let Report::Sealed(sealed) = &mut report.report {
                (sealed.committed, sealed.has_crashed) = fields.next().unwrap_or_default();
            }
        }
        reports.extend(extension.lost_logs);
        Some(ReportsRequest(reports))
    }
}

impl NodeMessage for LeadersRequest {
    fn encode(&self) -> Vec<u8> {
        self.known_version.to_le_bytes().to_vec()
    }

    fn decode(bytes: &[u8]) -> Option<LeadersRequest> {
        Some(LeadersRequest { known_version: u64::from_le_bytes(bytes.try_into().ok()?) })
    }
}

impl NodeMessage for LeadersResponse {
    fn encode(&self) -> Vec<u8> {
        match self {
            // This has at least three bytes.
            LeadersResponse::Changed(leaders) => leaders.encode(),
            LeadersResponse::Unchanged => vec![0],
        }
    }

    fn decode(bytes: &[u8]) -> Option<LeadersResponse> {
        match bytes {
            [0] => Some(LeadersResponse::Unchanged),
            _ => CircleLeaders::decode(bytes).map(LeadersResponse::Changed),
        }
    }
}

impl NodeMessage for KnowledgeResponse {
    fn encode(&self) -> Vec<u8> {
        (self.known, self.loss).encode()
    }

    fn decode(bytes: &[u8]) -> Option<KnowledgeResponse> {
        let (known, loss) = postcard::take_from_bytes(bytes).ok()?;
        Some(KnowledgeResponse { known, loss: StoreLoss::decode(loss).unwrap_or_default() })
    }
}

impl NodeMessage for LeaseRequest {
    fn encode(&self) -> Vec<u8> {
        self.holder.0.to_le_bytes().to_vec()
    }

    fn decode(bytes: &[u8]) -> Option<LeaseRequest> {
        Some(LeaseRequest { holder: StoreId(u128::from_le_bytes(bytes.try_into().ok()?)) })
    }
}

impl NodeMessage for LeaseGrant {
    fn encode(&self) -> Vec<u8> {
        match self {
            LeaseGrant::Granted { version } => version.to_le_bytes().to_vec(),
            LeaseGrant::Refused => vec![0],
            LeaseGrant::NotSupported => Vec::new(),
        }
    }

    fn decode(bytes: &[u8]) -> Option<LeaseGrant> {
        Some(match bytes.try_into() {
            Ok(version) => LeaseGrant::Granted { version: u64::from_le_bytes(version) },
            Err(_) if bytes.is_empty() => LeaseGrant::NotSupported,
            Err(_) => LeaseGrant::Refused,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::{BootNumber, LeaderEpoch};
    use pyralog_ouroboros::{LogEnd, MemberIncarnation, Sealed};

    /// The kind and the request of a call in circle 7.
    fn sent<R: CircleRequest>(request: R) -> Vec<u8> {
        let call = CircleCall(CircleNumber(7), request).encode();
        assert!(CircleCall::<R>::decode(&call).is_some_and(|call| call.0 == CircleNumber(7)));
        call.strip_prefix(&[7, 0, 0, 0, 0, 0, 0, 0]).unwrap().to_vec()
    }

    #[test]
    fn requests_have_the_bytes_of_earlier_releases() {
        assert_eq!(sent(RaftMessage(vec![8, 9])), [0, 8, 9]);
        assert_eq!(sent(ProposeRequest(vec![8, 9])), [1, 8, 9]);
        assert_eq!(sent(ReportsRequest(Vec::new())), [2, 0]);
        assert_eq!(sent(OrdersRequest(Vec::new())), [3, 0]);
        assert_eq!(sent(LeadersRequest { known_version: 258 }), [4, 2, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(sent(KnowledgeRequest), [5]);
        assert_eq!(sent(LeaseRequest { holder: StoreId(3) }), [&[6, 3][..], &[0; 15]].concat());
        assert_eq!(split_call(&[0; 8]), None);
        assert_eq!(split_call(&[0, 0, 0, 0, 0, 0, 0, 0, 200]), None);
    }

    #[test]
    fn earlier_releases_exchange_reports_without_what_they_do_not_know() {
        let (partition, from, epoch) = (PartitionId::new(1, 2), StoreId(3), LeaderEpoch(4));
        let of_member = |report| MemberReport { partition, from, report };
        let sealed = |committed, has_crashed| {
            let incarnation = MemberIncarnation { boot: BootNumber(5), generation: 6 };
            let log = LogEnd { epoch: LeaderEpoch(7), end: Offset(9) };
            of_member(Report::Sealed(Sealed { epoch, incarnation, log, committed, has_crashed }))
        };
        let (near, lost) = (of_member(Report::IsNear), of_member(Report::LogLost(epoch)));
        let reports = vec![near, sealed(Offset(8), true), lost];
        let bytes = ReportsRequest(reports.clone()).encode();
        assert_eq!(ReportsRequest::decode(&bytes).unwrap().0, reports);

        let earlier_bytes = [2, 1, 2, 3, 2, 1, 2, 3, 0, 4, 5, 6, 7, 9];
        let earlier_reports = vec![near, sealed(Offset::ZERO, false)];
        assert_eq!(bytes, [&earlier_bytes[..], &[1, 8, 1, 1, 1, 2, 3, 5, 4]].concat());
        assert_eq!(ReportsRequest::decode(&earlier_bytes).unwrap().0, earlier_reports);
        assert_eq!(Vec::<MemberReport>::decode(&bytes), Some(earlier_reports));
    }

    #[test]
    fn responses_have_the_bytes_of_earlier_releases() {
        fn check<T: NodeMessage + PartialEq + std::fmt::Debug>(response: T, bytes: &[u8]) {
            assert_eq!(response.encode(), bytes);
            assert_eq!(T::decode(bytes), Some(response));
        }
        check(true, &[1]);
        check(ProposeResponse::Committed(vec![9]), &[1, 9]);
        check(ProposeResponse::NotCommitted, &[0]);
        check(LeaseGrant::Granted { version: 5 }, &[5, 0, 0, 0, 0, 0, 0, 0]);
        check(LeaseGrant::Refused, &[0]);
        check(LeaseGrant::NotSupported, &[]);
        assert!(matches!(LeadersResponse::decode(&[0]), Some(LeadersResponse::Unchanged)));
        assert!(LeadersResponse::decode(&[]).is_none() && KnowledgeResponse::decode(&[]).is_none());
    }
}
