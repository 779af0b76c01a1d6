//! The bytes of every request and response, and invalid bytes.

use super::*;
use crate::protocol::{
    CounterView, CreatedObject, LaneGrant, LeaseView, NodeStart, ObeliskResponse, ObeliskRole,
    ObeliskStatus, ObeliskView, REQUEST_BYTES_MAX,
};
use pyralog_directory::{
    CounterRange, Directory, DirectoryCommand, RangeRequest, Roles, UnusedRange,
};
use pyralog_model::{
    ClusterId, CounterMode, CounterNumber, FencingToken, Incarnation, Lane, LeaseHolderId,
    LeaseName, LogNumber, LogicalTime, NodeName, NodeNumber, ProducerId, ScarabId, StartToken,
    StoreId,
};
use std::collections::BTreeMap;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn start() -> NodeStart {
    NodeStart {
        name: NodeName("one".to_owned()),
        store: StoreId(2),
        roles: Roles { obelisk: false, pyramid: true },
        presented: vec![StartToken(3)],
        next: StartToken(4),
        advertised: BTreeMap::from([("http".to_owned(), "h:1".to_owned())]),
    }
}

fn with_version(request: ObeliskRequest) -> ObeliskRequest {
    let version =
        DirectoryVersion { index: 5, digest: 6, checkpoint_index: 2, checkpoint_digest: 3 };
    ObeliskRequest::WithDirectoryVersion { version, request: Box::new(request) }
}

fn lease() -> LeaseName {
    "x".parse().unwrap()
}

fn requests() -> Vec<(ObeliskRequest, &'static str)> {
    let (node, incarnation) = (NodeNumber(1), Incarnation(7));
    let lane = Lane::new(3).unwrap();
    let unused = Some(UnusedRange { after: 8, to: 10 });
    let ranges = RangeRequest { counter: CounterNumber(16), count: 9, unused };
    vec![
        (ObeliskRequest::Echo(vec![5]), "01000105"),
        (ObeliskRequest::StartNode(start()), "0101036f6e65020001010304010468747470"),
        (ObeliskRequest::Propose(DirectoryCommand::DeleteLog { number: LogNumber(9) }), "01020309"),
        (ObeliskRequest::FetchChanges { after: 8, wait_ms: 9 }, "01030809"),
        (ObeliskRequest::FetchSnapshot { index: 8, from: 9 }, "01040809"),
        (ObeliskRequest::LeaseLane { node, incarnation, floor: LogicalTime(2) }, "0105010702"),
        (
            ObeliskRequest::ReleaseLane {
                node,
                incarnation,
                lane,
                granted_to: LogicalTime(9),
                used_to: LogicalTime(2),
            },
            "01060107030902",
        ),
        (ObeliskRequest::NewProducerId, "0107"),
        (ObeliskRequest::NewEpochLabels(2), "010802"),
        (ObeliskRequest::NewIds(2), "010902"),
        (ObeliskRequest::CausalId { after: Some(ScarabId(6)) }, "010a0106"),
        (
            ObeliskRequest::CreateCounter { name: "c".parse().unwrap(), mode: CounterMode::Leased },
            "010b016301",
        ),
        (ObeliskRequest::ClaimValues { counter: CounterNumber(16), count: 2 }, "010c1002"),
        (ObeliskRequest::GetCounter(CounterNumber(16)), "010d10"),
        (ObeliskRequest::Status, "010e"),
        (with_version(ObeliskRequest::NewProducerId), "010f0506020307"),
        (
            ObeliskRequest::AllocateRanges { node, incarnation, requests: vec![ranges] },
            "0110010701100901080a",
        ),
        (
            ObeliskRequest::RenewToken {
                node,
                incarnation,
                presented: StartToken(3),
                next: StartToken(4),
            },
            "011101070304",
        ),
        (ObeliskRequest::AllocateTimestamps(2), "011202"),
        (ObeliskRequest::NewTransactionId, "0113"),
        (
            ObeliskRequest::AcquireLease { name: lease(), holder: LeaseHolderId(5), term_ms: 6 },
            "011401780506",
        ),
        (
            ObeliskRequest::RenewLease { name: lease(), fence: FencingToken(5), term_ms: 6 },
            "011501780506",
        ),
        (ObeliskRequest::ReleaseLease { name: lease(), fence: FencingToken(5) }, "0116017805"),
        (ObeliskRequest::GetLease(lease()), "01170178"),
        (ObeliskRequest::ListObelisks, "0118"),
        (ObeliskRequest::AddObelisk { name: NodeName("b".to_owned()) }, "01190162"),
        (ObeliskRequest::RemoveObelisk { name: NodeName("b".to_owned()) }, "011a0162"),
        (ObeliskRequest::NewProducerIds { count: 2, above: 3 }, "011c0203"),
        (ObeliskRequest::NewTransactionIds { count: 2, above: 3 }, "011d0203"),
        (ObeliskRequest::ListLeases { after: Some(lease()) }, "011e010178"),
        (ObeliskRequest::ConfirmIndex, "011f"),
        (ObeliskRequest::CompareTime(LogicalTime(5)), "012005"),
    ]
}

fn responses() -> Vec<(ObeliskResult, &'static str)> {
    let (node, incarnation) = (NodeNumber(1), Incarnation(7));
    let cluster = ClusterId(3);
    let grant = LaneGrant {
        lane: Lane::new(3).unwrap(),
        from: LogicalTime(4),
        to: LogicalTime(6),
        now: LogicalTime(5),
    };
    let status = ObeliskStatus {
        node,
        index: 2,
        lanes_leased: 3,
        counters: 4,
        producer_ids: 5,
        epoch_labels: 6,
        is_leader: true,
        term: 7,
    };
    let range = CounterRange { counter: CounterNumber(16), after: 8, to: 10 };
    let lease_view = LeaseView { name: lease(), fence: FencingToken(5), remaining_ms: 6 };
    let obelisk = ObeliskView {
        name: NodeName("b".to_owned()),
        node: Some(node),
        endpoint: "h:1".to_owned(),
        role: ObeliskRole::Voter,
        up: true,
        lag: 2,
    };
    vec![
        (Ok(ObeliskResponse::Echo(vec![5])), "0100000105"),
        (
            Ok(ObeliskResponse::NodeStarted { cluster, node, incarnation, index: 2 }),
            "01000103010702",
        ),
        (
            Ok(ObeliskResponse::Committed { index: 2, created: CreatedObject::Log(LogNumber(9)) }),
            "010002020109",
        ),
        (
            Ok(ObeliskResponse::Commands(vec![DirectoryCommand::DeleteLog {
                number: LogNumber(9),
            }])),
            "010003010309",
        ),
        (Ok(ObeliskResponse::SnapshotAvailable { index: 2, bytes: 3 }), "0100040203"),
        (Ok(ObeliskResponse::SnapshotChunk(vec![1, 2])), "010005020102"),
        (Ok(ObeliskResponse::LaneLeased(grant)), "01000603040605"),
        (Ok(ObeliskResponse::LaneReleased), "010007"),
        (Ok(ObeliskResponse::ProducerId(ProducerId(4))), "01000804"),
        (Ok(ObeliskResponse::EpochLabels(4)), "01000904"),
        (Ok(ObeliskResponse::Ids(ScarabId(4))), "01000a04"),
        (Ok(ObeliskResponse::CounterCreated { number: CounterNumber(16), index: 2 }), "01000b1002"),
        (Ok(ObeliskResponse::ValuesClaimed(4)), "01000c04"),
        (Ok(ObeliskResponse::Counter(CounterView { value: 4, durable_bound: 5 })), "01000d0405"),
        (Ok(ObeliskResponse::Status(status)), "01000e0102030405060107"),
        (Ok(ObeliskResponse::Ranges(vec![range])), "01000f0110080a"),
        (Ok(ObeliskResponse::TokenRenewed), "010010"),
        (Ok(ObeliskResponse::StrictTimestamps(LogicalTime(4))), "01001104"),
        (Ok(ObeliskResponse::TransactionId(4)), "01001204"),
        (Ok(ObeliskResponse::Lease(lease_view.clone())), "01001301780506"),
        (Ok(ObeliskResponse::Leases(vec![lease_view])), "0100170101780506"),
        (Ok(ObeliskResponse::Index(5)), "01001805"),
        (Ok(ObeliskResponse::Time(LogicalTime(5))), "01001905"),
        (Ok(ObeliskResponse::LeaseReleased), "010014"),
        (Ok(ObeliskResponse::Obelisks(vec![obelisk])), "010015010162010103683a31010102"),
        (Err(ApiError::new(ErrorCode::LogNotFound, "x")), "0101000178"),
    ]
}

#[test]
fn the_bytes_of_requests_do_not_change() {
    for (request, expected) in requests() {
        let bytes = encode_request(&request);
        assert_eq!(decode_request(&bytes).as_ref(), Ok(&request));
        // For a registration, `expected` is only the beginning.
        assert!(hex(&bytes).starts_with(expected), "{request:?}: {}", hex(&bytes));
    }
}

#[test]
fn the_bytes_of_responses_do_not_change() {
    for (outcome, expected) in responses() {
        let bytes = encode_result(&outcome);
        assert_eq!(hex(&bytes), expected, "{outcome:?}");
        assert_eq!(decode_result(&bytes), outcome);
    }
}

#[test]
fn the_numbers_of_error_codes_do_not_change() {
    // The number is the position in the list, so new codes are added at the end.
    let number = |code| encode_result(&Err(ApiError::new(code, "")))[2];
    assert_eq!(number(ErrorCode::LogNotFound), 0);
    assert_eq!(number(ErrorCode::Internal), 37);
    assert_eq!(number(ErrorCode::DirectoryDiverged), 38);
    assert_eq!(number(ErrorCode::KeyIndexOff), 50);
    assert_eq!(number(ErrorCode::LeaseNameInvalid), 53);
    assert_eq!(number(ErrorCode::NotEnoughReplicas), 54);
    assert_eq!(number(ErrorCode::ProgramFault), 60);
    assert_eq!(number(ErrorCode::TimestampInvalid), 61);
    assert_eq!(number(ErrorCode::TierFull), 65);
    assert_eq!(number(ErrorCode::UserExists), 70);
    assert_eq!(number(ErrorCode::SchemaNotFound), 71);
    assert_eq!(number(ErrorCode::SourceActive), 79);
    assert_eq!(number(ErrorCode::LogOfRegistry), 82);
    assert_eq!(usize::from(number(ErrorCode::KeyOrderUnknown)), ErrorCode::ALL.len() - 1);
}

#[test]
fn nested_versions_are_rejected_at_any_depth() {
    let two = encode_request(&with_version(with_version(ObeliskRequest::NewProducerId)));
    let error = decode_request(&two).unwrap_err();
    assert_eq!(error.code, ErrorCode::RequestInvalid);
    // So many recursive calls of the decoder would overflow the stack.
    let one = &encode_request(&with_version(ObeliskRequest::NewProducerId))[1..6];
    let mut deep = vec![1];
    while deep.len() + one.len() < REQUEST_BYTES_MAX {
        deep.extend_from_slice(one);
    }
    deep.push(7);
    assert_eq!(decode_request(&deep).unwrap_err().code, ErrorCode::RequestInvalid);
    // The variant number in more bytes than needed.
    let long_form = [&[1][..], &[0x8f, 0], &one[1..], &[0x8f, 0], &one[1..], &[7]].concat();
    assert!(decode_request(&long_form).unwrap_err().message.contains("another one"));
    let undecoded = with_version(with_version(ObeliskRequest::NewProducerId))
        .check_directory_version(&Directory::default(), true);
    assert_eq!(undecoded.unwrap_err().code, ErrorCode::RequestInvalid);
}

#[test]
fn invalid_bytes_are_rejected() {
    let mut seed = 0x9e37_79b9_7f4a_7c15_u64;
    let mut random = move || {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        seed
    };
    let mut all: Vec<Vec<u8>> = requests().iter().map(|(r, _)| encode_request(r)).collect();
    all.extend(responses().iter().map(|(a, _)| encode_result(a)));
    for _ in 0..20_000 {
        let mut bytes = all[random() as usize % all.len()].clone();
        for _ in 0..=random() % 3 {
            match random() % 3 {
                0 => bytes.truncate(random() as usize % (bytes.len() + 1)),
                1 => bytes.push(random() as u8),
                _ if bytes.is_empty() => {}
                _ => {
                    let at = random() as usize % bytes.len();
                    bytes[at] = random() as u8;
                }
            }
        }
        // Decoding must not panic, and every decoded request can be encoded.
        let _ = decode_result(&bytes);
        if let Ok(request) = decode_request(&bytes) {
            let _ = encode_request(&request);
        }
    }
    let long = vec![0; REQUEST_BYTES_MAX + 1];
    assert_eq!(decode_request(&long).unwrap_err().code, ErrorCode::RequestInvalid);
    let mut longer = encode_request(&ObeliskRequest::Status);
    longer.push(0);
    assert!(decode_request(&longer).unwrap_err().message.contains("follow the end"));
    assert!(decode_request(&[2]).unwrap_err().message.contains("version 2"));
    // A length of 4 billion without data.
    assert!(decode_request(&[1, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]).is_err());
}
