//! What stops a partition, and how it goes on.

use super::mirror::Mirror;
use super::scripted_broker::{Batch, Partition, ScriptedBroker, lines};
use super::{assert_has, consume_lines};
use bytes::BufMut;
use pyralog_simulated::{SECOND, advance, simulate};
use serde_json::json;

#[test]
fn a_source_that_lost_records_stops_its_partition() {
    simulate(|| {
        // What follows offset 5 before and after the loss, and the cause that the mirror names.
        let (before, longer) = (|| Batch::of(5..8), || Batch::of(5..9));
        let cases = [
            ("shorter", before(), Batch::of(5..6), "truncated to offset 6"),
            ("elected", before(), Batch { epoch: 1, ..longer() }, "truncated to offset 5"),
            ("other", before(), Batch { text: "w", ..longer() }, "another record at offset 7"),
            ("filled", Batch::marker(5, 1), longer(), "a record at offset 5"),
            ("healthy", before(), longer(), ""),
        ];
        let broker = ScriptedBroker::start(
            cases
                .clone()
                .map(|(name, before, ..)| (name, Partition::of([Batch::of(0..5), before]))),
        );
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        for (name, before, ..) in &cases {
            new.wait_for_end(&format!("{name}/0"), before.offsets.end);
        }
        let mut script = broker.script();
        for (name, _, after, _) in &cases {
            script.topic(name).batches[1] = after.clone();
            script.topic(name).epoch = 1;
        }
        drop(script);
        new.wait_for_end("healthy/0", 9);
        for (name, .., cause) in &cases[..4] {
            new.wait_for_stop(&format!("{name}/0"), "mirror-diverged", cause);
        }
        assert_eq!(new.delete_records("elected", 0, 8), Ok(8));
        new.restart();
        new.mirror("resume");
        new.wait_for_end("healthy/0", 9);
        new.wait_for_stop("elected/0", "mirror-diverged", "an earlier check");
        new.wait_for_stop("other/0", "mirror-diverged", "resume old --from-scratch --log other");
        assert_eq!(consume_lines(&new, "other", 0), lines(0..8, "v"));
        let status = new.try_run(&["status"]);
        assert!(matches!(status.code, 0 | 1), "{status:?}");
        assert_has(status.stdout, "partitions have stopped");
        assert_has(new.refusal("status"), "other/0 stopped [mirror-diverged]");
        assert_has(
            new.refusal("verify"),
            "other/0: the two sides have different records at offset 5",
        );

        new.mirror("resume --accept-data-loss --log=other");
        new.wait_for_stop("other/0", "mirror-diverged", "another record");
        new.mirror("resume --from-scratch --log=other");
        new.wait_for_end("other/0", 9);
        assert_eq!(consume_lines(&new, "other", 0), [lines(0..5, "v"), lines(5..9, "w")].concat());

        broker.script().cluster_id = "another";
        new.restart();
        let waiting = new.wait_for("healthy/0", json!({ "state": "waiting", "lag": null }));
        assert_has(waiting["error"].to_string(), "belongs to cluster");
    });
}

#[test]
fn a_bad_batch_stops_its_partition() {
    simulate(|| {
        fn enlarge(bytes: &mut Vec<u8>) {
            const LENGTH: usize = 60_000_000;
            let mut large = vec![0; 12 + LENGTH];
            large[..bytes.len()].copy_from_slice(bytes);
            (&mut large[8..]).put_u32(LENGTH as u32);
            *bytes = large;
        }
        let damaged = |damage| Batch { damage, ..Batch::of(5..8) };
        let cases = [
            ("ancient", damaged(|bytes| bytes[16] = 1), "format-unsupported"),
            ("flipped", damaged(|bytes| *bytes.last_mut().unwrap() = b'!'), "record-corrupt"),
            ("repeated", Batch { kept: vec![6, 6], ..Batch::of(5..8) }, "record-corrupt"),
            ("large", damaged(enlarge), "record-too-large"),
        ];
        let topics =
            cases.clone().map(|(name, bad, _)| (name, Partition::of([Batch::of(0..5), bad])));
        let whole = ("whole", Partition::of([Batch::of(0..5)]));
        let broker = ScriptedBroker::start(topics.into_iter().chain([whole]));
        broker.script().has_epochs = false;
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        new.wait_for_end("whole/0", 5);
        for (name, _, code) in &cases {
            new.wait_for_stop(&format!("{name}/0"), code, "batch at offset 5");
            new.wait_for(&format!("{name}/0"), json!({ "end_offset": 5 }));
        }

        broker.script().topic("ancient").start = 8;
        new.mirror("resume --accept-data-loss");
        new.wait_for_end("ancient/0", 8);
        for (name, _, code) in &cases[1..] {
            new.wait_for_stop(&format!("{name}/0"), code, "batch at offset 5");
        }

        for (name, ..) in &cases {
            broker.script().topic(name).batches[1] = Batch::of(5..8);
        }
        broker.script().topic("flipped").start = 8;
        new.mirror("resume");
        new.wait_for_end("repeated/0", 8);
        new.wait_for_end("large/0", 8);
        new.wait_for_stop("flipped/0", "mirror-gap", "5 to 7");
    });
}

#[test]
fn removed_records_stop_their_partition() {
    simulate(|| {
        let names = ["expired", "compacted", "whole", "patient", "changed"];
        let broker =
            ScriptedBroker::start(names.map(|name| (name, Partition::of([Batch::of(0..5)]))));
        let compact = |name, kept_ms| {
            broker.script().topic(name).settings =
                vec![("cleanup.policy", "compact"), ("delete.retention.ms", kept_ms)];
        };
        compact("compacted", "1000");
        compact("whole", "1000");
        compact("patient", "600000");
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        for name in names {
            new.wait_for_end(&format!("{name}/0"), 5);
        }
        new.mirror("pause");
        new.wait_for("expired/0", json!({ "state": "paused", "lag": null }));
        advance(SECOND);
        broker.script().topic("expired").start = 9;
        broker.script().topic("changed").batches[0].kept = vec![0];
        compact("changed", "1000");
        for name in names {
            let first = if name == "whole" { 5 } else { 9 };
            broker.script().topic(name).batches.push(Batch::of(first..12));
        }
        new.restart();
        new.mirror("resume");
        new.wait_for_stop("expired/0", "mirror-gap", "removed the offsets 5 to 8");
        new.wait_for_stop("compacted/0", "mirror-gap", "delete.retention.ms");
        new.wait_for_stop("changed/0", "mirror-gap", "delete.retention.ms");
        new.wait_for_end("whole/0", 12);
        new.wait_for_end("patient/0", 12);
        new.mirror("resume --accept-data-loss --log=expired");
        new.wait_for_end("expired/0", 12);
        assert_eq!(consume_lines(&new, "expired", 0), lines((0..5).chain(9..12), "v"));
        new.wait_for_stop("compacted/0", "mirror-gap", "--from-scratch");
        assert_eq!(new.partition("compacted/0")["end_offset"], 5);
    });
}

#[test]
fn an_empty_partition_notices_a_gap() {
    simulate(|| {
        let broker = ScriptedBroker::start([("orders", Partition::default())]);
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        new.wait_for_end("orders/0", 0);
        broker.script().topic("orders").start = 50;
        new.wait_for_stop("orders/0", "mirror-gap", "0 to 49");
        new.kill("pyramid-1");
        new.start_all();
        new.wait_for_stop("orders/0", "mirror-gap", "0 to 49");
    });
}

#[test]
fn a_consent_also_covers_a_partition_that_has_not_stopped_again_yet() {
    simulate(|| {
        let broker = ScriptedBroker::start([("orders", Partition::default())]);
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        new.wait_for_end("orders/0", 0);
        broker.script().topic("orders").start = 50;
        new.wait_for_stop("orders/0", "mirror-gap", "0 to 49");
        let silence = broker.script();
        new.mirror("resume");
        advance(SECOND);
        new.mirror("resume --accept-data-loss");
        drop(silence);
        new.wait_for_end("orders/0", 50);

        // A restart forgets the stop.
        broker.script().topic("orders").start = 60;
        new.wait_for_stop("orders/0", "mirror-gap", "50 to 59");
        new.mirror("pause");
        new.restart();
        new.wait_for("orders/0", json!({ "state": "paused" }));
        new.mirror("resume --accept-data-loss");
        new.wait_for_end("orders/0", 60);

        // A partition that is current does not keep the consent.
        new.mirror("resume --accept-data-loss");
        advance(SECOND);
        broker.script().topic("orders").start = 70;
        new.wait_for_stop("orders/0", "mirror-gap", "60 to 69");
    });
}
