//! Invariant INDEX on a replica that has returned: a lookup by key finds what a consumer reads.

use pyralog_simulated::*;

#[test]
fn a_returning_replica_has_the_keys_of_a_commit_that_it_has_missed() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let settings = [("remote.storage.enable", "true"), ("local.retention.ms", "100")];
        let accounts = cluster.log("accounts").create(&settings);
        let mut teller = cluster.transactional_producer("teller");
        teller.send("accounts", 0, &[record("balance", "old")]).unwrap();
        teller.commit().unwrap();
        accounts.wait_cold_except(0);

        // The leader knows that this batch is on all replicas, so it keeps the batch when it returns.
        teller.send("accounts", 0, &[record("balance", "new"), record("receipt", "paid")]).unwrap();
        let away = accounts.leader();
        cluster.stop(&away);
        teller.commit().unwrap();
        accounts.wait_cold_except(0);
        // Without local records, the returning replica would be truncated, which waits for its new start.
        accounts.alter(&[("local.retention.ms", "3600000")]);
        cluster.produce("accounts", ["later"]);

        // The replica seals its segment in order to move its start. Meanwhile it catches up, and its
        // index reads the records.
        let folder = cluster.data_dir(&away).join(format!("pyramid/logs/{}/0", accounts.number()));
        let seal = disks().hold(move |call| {
            call.verb == DiskVerb::Create
                && call.path.starts_with(&folder)
                && call.path.to_string_lossy().contains(".offsets")
        });
        cluster.spawn(&away, &[]);
        seal.wait();
        advance(3 * SECOND);
        seal.release();
        cluster.wait_ready(&away);
        wait_until("the return of the first leader", || accounts.leader() == away);

        let consumed = cluster.consume("accounts", 0);
        let values = Vec::from_iter(consumed.iter().map(ConsumedRecord::text));
        assert_eq!(values, ["old", "new", "paid", "later"]);
        assert_eq!(accounts.value("balance").as_deref(), Some("new"));
        assert_eq!(accounts.value("receipt").as_deref(), Some("paid"));
        let by_key = "SELECT text(_value) FROM accounts WHERE _key = 'balance' ORDER BY _offset";
        assert_eq!(cluster.sql(by_key), ["old", "new"]);
    });
}
