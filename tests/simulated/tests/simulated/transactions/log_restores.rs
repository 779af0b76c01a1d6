//! A single restored log has each transaction whole or not at all.

use super::older_copy::OlderCopy;
use super::repeat_during;
use pyralog_simulated::*;
use serde_json::json;

/// A transfer has its debit in partition 0, and its credit in partition 1.
struct Teller {
    log: String,
    producer: Producer,
}

impl Teller {
    fn new(log: &Log, name: &str) -> Teller {
        Teller { log: log.name.clone(), producer: log.cluster.transactional_producer(name) }
    }

    #[track_caller]
    fn begin(&mut self) {
        self.producer.send_values(&self.log, 0, [r#"{"amount": -5}"#]).unwrap();
    }

    fn finish(&mut self) -> Result<(), ErrorNumber> {
        self.producer.send_values(&self.log, 1, [r#"{"amount": 5}"#])?;
        self.producer.commit()
    }

    #[track_caller]
    fn transfer(&mut self) {
        self.begin();
        self.finish().unwrap();
    }
}

/// Its nodes upload only when a command asks for that.
fn plan() -> ClusterPlan {
    Cluster::plan().bucket(&Bucket::start()).set("tier_interval", "1h")
}

#[track_caller]
fn create(cluster: &Cluster, name: &str, settings: Settings<'_>) -> Log {
    let flags = Vec::from_iter(settings.iter().map(|(key, value)| format!("--set={key}={value}")));
    let mut words = vec!["log", "create", name, "--partitions=2", "--schema=amount BIGINT"];
    words.extend(flags.iter().map(String::as_str));
    cluster.run(&words);
    let log = cluster.log(name);
    log.wait_in_sync();
    log
}

/// The number of records, and their sum.
#[track_caller]
fn totals(cluster: &Cluster, log: &str) -> (i64, i64) {
    let rows = cluster.sql(&format!("SELECT count(*), coalesce(sum(amount), 0) FROM {log}"));
    let (count, sum) = rows[0].split_once(',').unwrap();
    (count.parse().unwrap(), sum.parse().unwrap())
}

/// A time that lies after all earlier appends and before all later ones, by the wall clock and by Scarab ids.
fn next_second(cluster: &Cluster) -> String {
    let clocks_ms =
        || [now_ms(), cluster.post("/v1/timestamps/unique", json!({}))["unix_ms"].number()];
    let second = (clocks_ms().into_iter().max().unwrap() + 1_200) / 1_000;
    wait_until("the next second", || clocks_ms().iter().all(|ms| *ms > second * 1_000 + 200));
    jiff::Timestamp::from_second(second).unwrap().strftime("%Y-%m-%d %H:%M:%S").to_string()
}

#[test]
fn commits_behind_an_open_transaction_return() {
    simulate(|| {
        let cluster = plan().pyramids(3).start();
        for (name, settings) in [("plain", BACKED_UP), ("tiered", TIERED)] {
            let log = create(&cluster, name, settings);
            let [mut quick, mut slow] =
                ["quick", "slow"].map(|teller| Teller::new(&log, &format!("{teller}-{name}")));
            quick.transfer();
            slow.begin();
            (0..10).for_each(|_| quick.transfer());
            // The second deletion finds a log whose transactions are all in its restored records.
            for _ in 0..2 {
                let deleted = cluster.try_run(&["log", "delete", name]);
                assert_eq!((deleted.code, deleted.stderr.as_str()), (0, ""));
                cluster.run(&["log", "restore", name]);
                assert_eq!(totals(&cluster, name), (22, 0));
            }
            log.verify();
            slow.producer.abort().unwrap();
        }
    });
}

#[test]
fn a_busy_log_is_restored_whole() {
    simulate(|| {
        let cluster = plan().pyramids(3).start();
        let log = create(&cluster, "busy", BACKED_UP);
        // Each transaction stays open for most of the time, but few of them run.
        let [mut a, mut b, mut c] = [("a", 71), ("b", 113), ("c", 167)].map(|(name, open_ms)| {
            let mut teller = Teller::new(&log, name);
            move || {
                teller.begin();
                advance(open_ms * MILLISECOND);
                teller.finish().unwrap();
            }
        });
        repeat_during(MILLISECOND, vec![&mut a, &mut b, &mut c], || {
            for name in ["first", "second", "third"] {
                let before =
                    eventually("a transfer", || totals(&cluster, "busy").0, |count| *count > 0);
                cluster.run(&["log", "restore", "busy", "--as", name]);
                let (count, sum) = totals(&cluster, name);
                assert!(
                    count >= before && sum == 0,
                    "{before} before, then {count} with the sum {sum}"
                );
            }
        });
    });
}

#[test]
fn a_time_within_a_transaction_takes_a_point() {
    simulate(|| {
        let plan = plan();
        let old = plan.clone().start();
        let log = create(&old, "transfers", BACKED_UP);
        let restore =
            |flags: &[&str]| old.try_run(&[&["log", "restore", "transfers"], flags].concat());
        let mut teller = Teller::new(&log, "teller");
        teller.transfer();
        let early = next_second(&old);
        old.run(&["backup", "now"]);
        teller.begin();
        let within = next_second(&old);
        teller.finish().unwrap();

        let said = restore(&["--as=whole", "--until", &within]).stderr;
        assert!(
            said.contains("restoring the point of") && said.contains("only --newest takes"),
            "{said}"
        );
        assert_eq!(totals(&old, "whole"), (2, 0));
        assert_eq!(restore(&["--as=torn", "--until", &within, "--newest"]).code, 0);
        assert_eq!(totals(&old, "torn"), (3, -5));
        let refused = restore(&["--as=none", "--until", &early]);
        assert!(
            refused.code != 0 && refused.stderr.contains("no restore point has it"),
            "{refused:?}"
        );

        // Only the credit is uploaded, because an open transaction precedes the debit.
        Teller::new(&log, "slow").begin();
        teller.transfer();
        assert_eq!(restore(&["--as=current"]).code, 0);
        assert_eq!(totals(&old, "current"), (6, 0));
        old.destroy();
        let new = plan.start();
        new.run(&["log", "restore", "transfers", "--from", old.id()]);
        assert_eq!(totals(&new, "transfers"), (2, 0));
    });
}

#[test]
fn no_transaction_spans_a_restore() {
    simulate(|| {
        let cluster = plan().start();
        let mut teller = Teller::new(&create(&cluster, "transfers", BACKED_UP), "teller");
        teller.begin();
        cluster.run(&["log", "delete", "transfers"]);
        cluster.run(&["log", "restore", "transfers"]);
        assert_ne!(teller.finish(), Ok(()));
        assert_eq!(totals(&cluster, "transfers"), (0, 0));
    });
}

/// The bucket has lost records at the offsets of the new ones.
#[test]
fn lost_records_hide_no_new_ones() {
    simulate(|| {
        let cluster = plan().pyramids(1).start();
        let log = create(&cluster, "transfers", BACKED_UP);
        let older = OlderCopy::of(&cluster.log("diverged").create(BACKED_UP));
        cluster.produce("diverged", ["lost"; 2]);
        let mut teller = Teller::new(&log, "first");
        (0..5).for_each(|_| teller.transfer());
        next_second(&cluster);
        cluster.run(&["backup", "now"]);
        older.restore();
        cluster.produce("diverged", ["new"]);
        let said = cluster.try_run(&["log", "delete", "diverged"]).stderr;
        assert!(said.contains("cannot bring"), "{said}");

        cluster.run(&["log", "cut-backup", "transfers", "--accept-data-loss"]);
        let mut teller = Teller::new(&log, "second");
        next_second(&cluster);
        teller.begin();
        let within = next_second(&cluster);
        teller.finish().unwrap();
        let refusal =
            cluster.refused(&["log", "restore", "transfers", "--as=whole", "--until", &within]);
        assert!(refusal.contains("its backup was cut"), "{refusal}");
        let proposed = refusal.split_once("--until ").unwrap().1.split_whitespace().next().unwrap();
        cluster.run(&["log", "restore", "transfers", "--as=whole", "--until", proposed]);
        assert_eq!(totals(&cluster, "whole"), (10, 0));
    });
}
