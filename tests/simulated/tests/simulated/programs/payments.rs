//! The saga of the examples, at a payment service that is slow, limits its rate and answers 409, while nodes restart.

use pyralog_simulated::simulate;
use pyralog_tests::programs::{PROGRAM_TIMEOUT, ProgramClient};
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::service::{RecordingService, ServedRequest};
use pyralog_tests::wait;
use serde_json::json;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

const ORDERS: usize = 200;
const CHARGE_TIME: Duration = Duration::from_secs(3);
const CHARGES_PER_SECOND: usize = ORDERS / 10;
const SAGA: &str = include_str!("../../../../../examples/batuta/saga.ba");
const SHOP: &str = r#"
(deftrigger place :on :orders [r]
  (send (actor :order (:key r)) [:place {:sku "hat" :count 1 :cents 5 :pay_within_ms 3600000}]))
(deftrigger pay :on :cards [r] (send (actor :order (:key r)) [:pay (:value r)]))
"#;

/// `charges` has the start of the charge for each idempotency key.
fn status_for(request: &ServedRequest, charges: &mut HashMap<String, Instant>) -> u16 {
    let key = &request.headers["idempotency-key"];
    let recent = charges.values().filter(|began| began.elapsed().as_secs() == 0).count();
    match charges.get(key) {
        Some(began) if began.elapsed() < CHARGE_TIME => 409,
        Some(_) => 200,
        None if recent >= CHARGES_PER_SECOND => 429,
        None if request.body.contains("empty") => 402,
        None => {
            charges.insert(key.clone(), Instant::now());
            200
        }
    }
}

#[test]
fn each_charged_order_is_paid_and_none_is_charged_twice() {
    simulate(|| {
        let (folder, mut charges) = (tempfile::tempdir().unwrap(), HashMap::new());
        let answer =
            move |request: &ServedRequest| (status_for(request, &mut charges), String::new());
        let service = RecordingService::start_slow(CHARGE_TIME, "retry-after: 1", answer).unwrap();
        let host = service.address.to_string();
        let mut cluster = PyramidProcesses::start_with(folder.path(), 3, |_, plan| {
            plan.variable("PYRALOG_PYRAMID_OUTBOUND_HOSTS", &host)
        })
        .unwrap();
        let client = ProgramClient(cluster.http(0));
        ["orders", "cards", "shipments"].iter().for_each(|log| client.create_log(log, 1));
        client.deploy("saga", &(SAGA.replace("127.0.0.1:9000", &host) + SHOP));
        client.ask("saga.stock/hat", json!(["add", ORDERS]));
        let card = |order| format!("{} {order}", if order % 10 == 0 { "empty" } else { "gold" });
        let records = || (0..ORDERS).map(|it| json!({ "key": it.to_string(), "value": card(it) }));
        let wait_for = |state: &str, count: usize| {
            let query =
                format!("SELECT count(*) FROM sys.durable_actors WHERE state LIKE '%{state}%'");
            client.wait_for_rows(&query, &json!([[count]]));
        };
        client.produce("orders", records()).unwrap();
        wait_for("reserved", ORDERS);
        client.produce("cards", records()).unwrap();

        let answered =
            |status| service.requests().into_iter().filter(move |it| it.status == status);
        for at in 0..3 {
            assert!(wait::holds(PROGRAM_TIMEOUT, || answered(200).count() > ORDERS / 5 * (at + 1)));
            match at {
                1 => cluster.kill(at).unwrap(),
                _ => cluster.stop_one(at).unwrap(),
            }
            cluster.restart(at).unwrap();
        }
        let (paid, declined) = (ORDERS / 10 * 9, ORDERS / 10);
        client.wait_for_rows("SELECT count(*) FROM shipments", &json!([[paid]]));
        wait_for("paid", paid);
        wait_for("declined", declined);
        wait_for(&format!(r#"{{"free":{declined}}}"#), 1);
        let (keys, cards): (HashSet<_>, HashSet<_>) =
            answered(200).map(|it| (it.headers["idempotency-key"].clone(), it.body)).unzip();
        assert_eq!((keys.len(), cards.len()), (paid, paid));
        let (conflicts, limited) = (answered(409).count(), answered(429).count());
        println!("{conflicts} conflicts, {limited} requests beyond the rate");
        assert!(conflicts > 0 && limited > 0);
    });
}
