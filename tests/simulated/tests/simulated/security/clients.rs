//! Each kind of client logs in with each kind of secret.

use pyralog_simulated::*;
use serde_json::Value;

#[test]
fn commands_and_clients_have_the_rights_of_their_user() {
    simulate(|| {
        let cluster = Cluster::plan().secure().pyramids(1).start();
        cluster.log("orders").create(&[]);
        cluster.log("salaries").create(&[]);
        cluster.produce("orders", ["a"]);
        assert_eq!(cluster.postgres("pyramid-1").values("SELECT count(*) FROM salaries"), ["0"]);
        let shop = cluster.add_user("shop", "--consume --log orders");
        let clients = [
            shop.as_token(&shop.token()),
            shop.with_mechanism(PasswordMechanism::ScramSha256),
            shop.with_mechanism(PasswordMechanism::ScramSha512),
            shop.with_address("10.0.0.7"),
            shop.without_tls(),
            shop.clone(),
        ];
        for client in clients {
            assert_eq!(client.values("orders", 0), ["a"]);
            assert_eq!(client.fetch("salaries", 0, 0).err(), Some(29));
            assert_eq!(client.sql("SELECT count(*) FROM orders"), ["1"]);
            assert_eq!(client.request("GET", "/v1/logs/salaries", Value::Null).status, 403);
            let mut session = client.postgres("pyramid-1");
            assert_eq!(session.values("SELECT count(*) FROM orders"), ["1"]);
            session.fails("SELECT count(*) FROM salaries", "42501");
        }
        let exposed = shop.with_address("10.0.0.7").without_tls();
        for (client, code) in [
            (cluster.as_user("shop", "wrong horse"), "unauthenticated"),
            (cluster.as_token("pyralog.a.b"), "unauthenticated"),
            (exposed, "tls-required"),
        ] {
            assert_eq!(client.request("GET", "/v1/logs", Value::Null).error_code(), Some(code));
            client.try_kafka_at("pyramid-1").unwrap_err();
            let refusal = client.try_postgres("pyramid-1").unwrap_err().to_string();
            assert!(refusal.starts_with("28"), "{refusal}");
        }
        assert!(cluster.as_stranger().refused(&["status"]).contains("unauthenticated"));
    });
}
