//! The forms in which a source stores its records.

use super::consume_lines;
use super::mirror::Mirror;
use super::scripted_broker::{APPEND_TIME, Batch, Partition, ScriptedBroker, TIME_MS, ZSTD, lines};
use pyralog_simulated::{eventually, simulate};
use serde_json::json;

#[test]
fn only_committed_records_arrive() {
    simulate(|| {
        let batches = [
            Batch { attributes: ZSTD, ..Batch::of(0..10) },
            Batch::transactional(10..12, 1),
            Batch::transactional(12..14, 2),
            Batch::marker(14, 1),
            Batch::transactional(15..16, 1),
            Batch::marker(16, 2),
            Batch::marker(17, 1),
            Batch { kept: vec![31, 37], ..Batch::of(30..40) },
            Batch { kept: vec![], ..Batch::of(40..42) },
            Batch { attributes: APPEND_TIME, ..Batch::of(42..43) },
            Batch::transactional(43..45, 2),
        ];
        let (aborted, far) = (vec![(1, 10)], 3 << 40);
        let broker = ScriptedBroker::start([
            (
                "orders",
                Partition { start: 7, aborted, open_from: Some(43), ..Partition::of(batches) },
            ),
            ("late", Partition { start: far, ..Partition::of([Batch::of(far..far + 2)]) }),
            ("idle", Partition { start: 500, ..Partition::default() }),
        ]);
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        let mut expected = lines([7, 8, 9, 12, 13, 15, 31, 37], "v");
        expected.push(format!("42 {} k42 v42", *TIME_MS));
        new.wait_for("orders/0", json!({ "end_offset": 43, "lag": 2 }));
        assert_eq!(consume_lines(&new, "orders", 0), expected);
        assert_eq!(new.sql("SELECT count(*), max(_offset) FROM orders"), ["9,42"]);
        assert_eq!(new.run(&["get", "orders", "k37"]).trim(), "v37");
        assert_eq!(new.offset_at("orders", 0, *TIME_MS + 20), Ok(31));
        new.wait_for_end("late/0", far + 2);
        assert_eq!(consume_lines(&new, "late", 0), lines(far..far + 2, "v"));
        let starts =
            "SELECT log_start FROM sys.partitions WHERE log IN ('orders', 'idle') ORDER BY 1";
        eventually("the log starts", || new.sql(starts), |found| found == &["7", "500"]);

        {
            let mut script = broker.script();
            let orders = script.topic("orders");
            orders.batches.push(Batch::marker(45, 2));
            orders.aborted.push((2, 43));
            orders.open_from = None;
        }
        new.wait_for_end("orders/0", 46);
        new.restart();
        broker.script().topic("orders").batches.push(Batch::of(46..47));
        new.wait_for_end("orders/0", 47);
        assert_eq!(consume_lines(&new, "orders", 0), [expected, lines([46], "v")].concat());
        new.assert_verified("--log=orders", "orders", 10);
    });
}

#[test]
fn a_single_node_remembers_gaps() {
    simulate(|| {
        let orders = Partition::of([Batch::of(0..2), Batch::of(5..7)]);
        let new = Mirror::start(ScriptedBroker::start([("orders", orders)]).address);
        new.mirror("create --groups=");
        new.wait_for_end("orders/0", 7);
        new.restart();
        assert_eq!(new.sql("SELECT count(*) FROM orders"), ["4"]);
    });
}

#[test]
fn a_gap_takes_no_column_files() {
    simulate(|| {
        let far = 1 << 35;
        let orders = Partition::of([Batch::of(0..5), Batch::of(far..far + 5)]);
        let new = Mirror::start(ScriptedBroker::start([("orders", orders)]).address);
        new.mirror("create --groups=");
        new.wait_for_end("orders/0", far + 5);
        new.run(&["log", "alter", "orders", "--schema=id BIGINT"]);
        let query = format!("SELECT files FROM sys.column_files WHERE end_offset >= {far}");
        assert_eq!(eventually("the files", || new.sql(&query), |rows| !rows.is_empty()), ["1"]);
        assert_eq!(
            new.sql("SELECT count(*), max(_offset) FROM orders"),
            [format!("10,{}", far + 4)]
        );
    });
}
