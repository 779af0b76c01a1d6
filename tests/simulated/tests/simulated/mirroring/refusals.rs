//! Mistakes in the commands and in the file of a source.

use super::assert_has;
use super::mirror::{Mirror, bootstrap};
use super::scripted_broker::{Batch, Partition, ScriptedBroker};
use pyralog_simulated::simulate;
use pyralog_tests::ports;
use serde_json::json;

#[test]
fn mistakes_are_refused() {
    simulate(|| {
        let broker = ScriptedBroker::start([
            ("orders", Partition::of([Batch::of(0..5)])),
            ("taken", Partition::default()),
        ]);
        let new = Mirror::start(broker.address);
        new.log("taken").create(&[]);
        for (flags, cause) in [
            ("", "there is a log 'taken' already"),
            ("--logs=__consumer_offsets", "reserved for internal logs"),
            ("--logs=(a|b)", "only '*' is special"),
            ("--logs=orders --set=pyralog.durability=memory", "needs pyralog.durability=fsync"),
            ("--logs=orders --replication-factor=3", "topic 'orders'"),
        ] {
            assert_has(new.refusal(&format!("create {flags}")), cause);
        }
        assert_has(new.refused(&["mirror", "create", "../old"]), "letters, digits");
        assert_has(new.refused(&["mirror", "create", "other"]), "other.properties: cannot be read");
        assert_eq!(new.try_run(&["mirror", "status", "old"]).code, 3);
        for (source, cause) in [
            (bootstrap(&new).to_string(), "cannot be its own source"),
            (format!("127.0.0.1:{}", ports::free()), "does not answer"),
            (new.node("pyramid-1").http().to_string(), "no Kafka broker"),
            (format!("{}\nlinger.ms=5", broker.address), "line 2: linger.ms is not supported"),
        ] {
            new.set_source(source);
            assert_has(new.refusal("create --logs=orders"), cause);
        }
        new.set_source(broker.address);
        // The file does not list this other name of the same broker.
        broker.script().host = "unlisted.test";
        assert_has(new.refusal("create --logs=orders"), "add it to allowed.hosts");
        broker.script().host = "127.0.0.1";
        assert_has(new.mirror("create --logs=orders --check"), "Nothing was changed");
        assert_eq!(new.get("/v1/mirrors")["mirrors"], json!([]));
        assert_eq!(new.sql("SELECT name FROM sys.logs"), ["taken"]);
        new.mirror("create --logs=orders --groups=");
        assert_has(new.mirror("status --wait"), "100 %");
        assert_has(new.refusal("create"), "already");
        assert_has(new.refusal("promote --log=order"), "has no log");
    });
}
