//! Which versions of a key a lookup returns.

use pyralog_simulated::*;

#[test]
fn an_open_transaction_hides_only_its_own_records() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let prices = cluster.log("prices").create(&[]);
        let mut plain = cluster.producer();
        let [mut open, mut other] = ["open", "other"].map(|id| cluster.transactional_producer(id));
        plain.send("prices", 0, &[record("tea", "1"), record("rice", "1")]).unwrap();
        open.send("prices", 0, &[record("tea", "open"), record("rice", "open")]).unwrap();
        plain.send("prices", 0, &[record("tea", "2")]).unwrap();
        other.send("prices", 0, &[record("salt", "3")]).unwrap();
        other.commit().unwrap();
        other.send("prices", 0, &[record("tea", "aborted")]).unwrap();
        other.abort().unwrap();
        other.send("prices", 0, &[record("salt", "open")]).unwrap();

        let versions = |key| cluster.run(&["get", "prices", key, "--all", "-ovalue"]);
        assert_eq!(prices.value("tea").as_deref(), Some("2"));
        assert_eq!(["tea", "rice", "salt"].map(versions), ["2\n1\n", "1\n", "3\n"]);
        open.commit().unwrap();
        assert_eq!(["tea", "rice", "salt"].map(versions), ["2\nopen\n1\n", "open\n1\n", "3\n"]);
    });
}

#[test]
fn a_request_for_all_versions_gets_all_or_an_error() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("prices").create(&[]);
        let mut producer = cluster.producer();
        let mut append = |key, count, value: &str| {
            let records = Vec::from_iter((0..count).map(|_| record(key, value)));
            producer.send("prices", 0, &records).unwrap();
        };
        append("tea", 150, "1");
        assert_eq!(cluster.run(&["get", "prices", "tea", "--all", "-ovalue"]), "1\n".repeat(150));

        append("rice", 18, &"1".repeat(1_000_000));
        for limit in [&[][..], &["--limit=18"]] {
            let refusal = cluster.refused(&[&["get", "prices", "rice", "--all"], limit].concat());
            assert!(refusal.contains("only the newest 17 versions"), "{refusal}");
        }
        for query in ["limit=17", "limit=18&partial=true"] {
            let path = format!("/v1/logs/prices/keys/rice?all=true&{query}");
            assert_eq!(cluster.request("GET", &path, serde_json::Value::Null).all().len(), 17);
        }
    });
}
