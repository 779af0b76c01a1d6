//! Holds the format of the records. `PYRALOG_WRITE_FIXTURES=1` creates a missing fixture.

use super::*;
use crate::history::ActorTimer;
use crate::message::{MessageContent, StoredMessage, StoredRequest};
use crate::reply_cache::CommandId;
use crate::{HttpFailure, HttpRequest, HttpResponse, RecordCall};
use pyralog_messaging::{BodyFormat, Envelope};
use std::path::Path;

fn blob(text: &'static str) -> Blob {
    Blob(Bytes::from_static(text.as_bytes()))
}

fn records() -> Vec<ShardRecord> {
    let reply = |id, format| {
        CachedReply::new(id, 1_750_000_000_000, &Envelope { format, body: b"70".to_vec() })
    };
    let lane =
        reply(CommandId::Lane { session: 1 << 60, lane: 4, sequence: 300 }, BodyFormat::Postcard);
    let key = reply(CommandId::Key { key: "order-1".to_owned(), digest: 9 }, BodyFormat::Json);
    let mut replies = ReplyCache::default();
    replies.insert(lane);
    let target = PartitionId::new(7, 2);
    let headers = vec![("by".to_owned(), Some(blob("ada"))), ("none".to_owned(), None)];
    let outputs =
        vec![StoredOutput { key: None, value: Some(blob("30")), headers, timestamp: None }];
    vec![
        ShardRecord::Snapshot { revision: 33, state: Some(blob("state")), replies },
        ShardRecord::Delta { revision: 34, events: vec![blob("a"), blob("")], reply: Some(key) },
        ShardRecord::Outputs(OutputsRecord {
            slot: 3,
            timestamp: 1_750_000_000_001,
            runs: vec![OutputRun { target, first: 1 << 32, outputs }],
        }),
        ShardRecord::Progress(OutboxProgress {
            from: Offset(500),
            targets: vec![TargetProgress { target, delivered: 129, session: Some(1_000) }],
        }),
        ShardRecord::Start,
    ]
}

fn records_of_level_5() -> Vec<ShardRecord> {
    let command = || Envelope { format: BodyFormat::Json, body: b"70".to_vec() };
    let call = RecordCall { source: 1 << 50, epoch: 2, committed: 7, position: 9, number: 1 };
    let mut extras = ActorExtras::default();
    extras.timers.push(ActorTimer {
        id: 1 << 40,
        name: Some("due".to_owned()),
        due_ms: 1_750_000_060_000,
    });
    extras
        .record_replies
        .insert(&call, CachedReply::new(CommandId::Record(call), 1_750_000_000_000, &command()));
    let (mut inbox, mut timers) = (InboxIndex::default(), TimerIndex::default());
    inbox.accept(3, 8, 0..2);
    inbox.push("account");
    let (key, _) = timers.add(1_750_000_060_000, 1_750_000_000_000);
    let request = HttpRequest::post("http://pay.example.com/", "5").header("idempotency-key", "k");
    let response =
        HttpResponse { status: 200, headers: vec![("a".into(), "b".into())], body: b"ok".to_vec() };
    let contents = [
        MessageContent::Command(command()),
        MessageContent::Timer { id: 1 << 40, command: command() },
        MessageContent::Request(StoredRequest {
            service: "pay.example.com:80".to_owned(),
            request,
            deadline_ms: 5,
            command: command(),
        }),
        MessageContent::Response { command: command(), result: Ok(response) },
        MessageContent::Response {
            command: command(),
            result: Err(HttpFailure("late".to_owned())),
        },
        MessageContent::Purge { revision: 35 },
    ];
    let encode =
        |content, due_ms| StoredMessage { to: "account/ada".to_owned(), due_ms, content }.encode();
    vec![
        ShardRecord::FullSnapshot {
            revision: 35,
            state: Some(blob("state")),
            replies: ReplyCache::default(),
            extras,
        },
        ShardRecord::Inbox(inbox),
        ShardRecord::Timers(timers),
        ShardRecord::TimedMessages(vec![(key, encode(contents[1].clone(), Some(key.due_ms)))]),
        ShardRecord::Messages((0..).zip(contents.map(|content| encode(content, None))).collect()),
    ]
}

fn records_of_replies() -> Vec<ShardRecord> {
    let id = CommandId::Key { key: "k".to_owned(), digest: 9 };
    let reply = Envelope { format: BodyFormat::Json, body: b"70".to_vec() };
    vec![
        ShardRecord::Reply(CachedReply::new(id, 5, &reply)),
        ShardRecord::RepliesSwept(Offset(500)),
    ]
}

fn records_of_parked_messages() -> Vec<ShardRecord> {
    let mut range = crate::parked::ParkedRange::default();
    range.id = 77;
    range.pause(5);
    let content = MessageContent::Resume { range: range.id };
    let resume =
        StoredMessage { to: "account/ada".to_owned(), due_ms: Some(range.due_ms), content };
    let message = ShardRecord::Messages(vec![(range.push(), resume.encode())]);
    vec![ShardRecord::Parked(range), message, ShardRecord::ParkedCount(300)]
}

fn records_of_splits() -> Vec<ShardRecord> {
    let sealed = ShardLayout::first(16).sealed(pyralog_model::LeaderEpoch(300));
    let child = sealed.of_child(crate::layout::ShardOrigin::of(19, 16).unwrap());
    let mut inbox = InboxIndex::default();
    inbox.accept(5, 8, 0..2);
    vec![
        ShardRecord::Layout(sealed),
        ShardRecord::Layout(sealed.doubled(5)),
        ShardRecord::Layout(child),
        ShardRecord::Inbox(inbox.of_child(3)),
    ]
}

/// A fixture has one value in each line, in hexadecimal.
#[test]
fn records_of_version_1_keep_their_bytes() {
    let hex = |record: &ShardRecord| {
        record.encode().iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n"
    };
    let decode = |line: &str| {
        let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
        ShardRecord::decode(&(0..line.len()).step_by(2).map(byte).collect::<Vec<_>>()).unwrap()
    };
    for (name, records) in [
        ("v1.records", records()),
        ("level-5.records", records_of_level_5()),
        ("replies.records", records_of_replies()),
        ("parked.records", records_of_parked_messages()),
        ("split.records", records_of_splits()),
    ] {
        let written: String = records.iter().map(hex).collect();
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name);
        if !path.exists() && std::env::var_os("PYRALOG_WRITE_FIXTURES").is_some() {
            std::fs::write(&path, &written).unwrap();
        }
        let fixture = std::fs::read_to_string(path).unwrap();
        assert_eq!(written, fixture);
        assert_eq!(fixture.lines().map(decode).collect::<Vec<_>>(), records);
    }
}

#[test]
fn cut_extended_and_newer_records_are_refused() {
    for record in [
        records(),
        records_of_level_5(),
        records_of_replies(),
        records_of_parked_messages(),
        records_of_splits(),
    ]
    .concat()
    {
        let mut value = record.encode();
        for length in 0..value.len() {
            let error = ShardRecord::decode(&value[..length]).unwrap_err();
            assert_eq!(error.code, ErrorCode::StorageCorrupt, "{record:?} cut at {length}");
        }
        value.push(0);
        assert!(ShardRecord::decode(&value).unwrap_err().message.contains("after its end"));
        value[0] = 2;
        assert!(ShardRecord::decode(&value).unwrap_err().message.contains("upgrade the node"));
    }
}
