//! Invariant INDEX on a replica that has returned: a lookup by key finds what a consumer reads.

mod versions;

use pyralog_simulated::*;

/// A tiered log whose only record is committed and has left the disks. Also returns its producer.
fn cold_accounts(cluster: &Cluster) -> (Log, Producer) {
    let settings = [("remote.storage.enable", "true"), ("local.retention.ms", "100")];
    let accounts = cluster.log("accounts").create(&settings);
    let mut teller = cluster.transactional_producer("teller");
    teller.send("accounts", 0, &[record("balance", "old")]).unwrap();
    teller.commit().unwrap();
    accounts.wait_cold_except(0);
    (accounts, teller)
}

#[test]
fn a_returning_replica_has_the_keys_of_a_commit_that_it_has_missed() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let (accounts, mut teller) = cold_accounts(&cluster);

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

#[test]
fn an_index_of_an_earlier_release_is_rebuilt_once_when_the_bucket_returns() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let (accounts, _) = cold_accounts(&cluster);
        advance(2 * SECOND);
        let (nodes, number) = (cluster.pyramids(), accounts.number());
        nodes.iter().for_each(|node| cluster.stop(node));
        for node in &nodes {
            let marker = format!("pyramid/logs/{number}/0/keys/trusted.pphm.run1");
            std::fs::remove_file(cluster.data_dir(node).join(marker)).unwrap();
        }
        cluster.bucket().fail_all(BucketFault::Down);
        cluster.start_all();
        advance(3 * SECOND);
        cluster.bucket().heal();
        advance(17 * SECOND);
        assert_eq!(accounts.value("balance").as_deref(), Some("old"));

        cluster.restart();
        accounts.wait_in_sync();
        advance(2 * SECOND);
        for node in &nodes {
            assert_eq!(cluster.log_of(node).matches("from an earlier release").count(), 1);
        }
        cluster.bucket().fail_all(BucketFault::Down);
        assert_eq!(accounts.value("unknown"), None);
    });
}
