//! A transaction needs rights on its id, on its logs and on its groups.

use super::wire::*;
use super::{NODE, ShortRequests};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::*;
use pyralog_simulated::*;
use pyralog_tests::batch;

/// Kafka's numbers for the parts of a rule.
const TRANSACTIONAL_ID: i8 = 5;
const PREFIXED: i8 = 4;
const WRITE: i8 = 4;
const ALLOW: i8 = 3;
/// The low byte of a batch's attributes, and its flag for a transaction.
const ATTRIBUTES_AT: usize = 22;
const TRANSACTIONAL: u8 = 0x10;

/// Returns the administrator and the user `shop`.
fn start() -> (Cluster, Cluster) {
    let cluster = Cluster::plan().secure().start();
    cluster.log("x1").create(&[]);
    cluster.log("other").create(&[]);
    let shop = cluster.add_user("shop", "--produce --log x* --transactional-id shop*");
    cluster.shell("grant shop --operation=describe --log=other");
    (cluster, shop)
}

/// Begins a transaction with its id as the only record.
fn begin(user: &Cluster, name: &str, log: &str) -> Result<Producer, ErrorNumber> {
    let mut producer = user.try_transactional_producer(name, 15 * MINUTE)?;
    producer.send_values(log, 0, [name])?;
    Ok(producer)
}

fn commit(user: &Cluster, name: &str, log: &str) -> Result<(), ErrorNumber> {
    begin(user, name, log)?.commit()
}

#[track_caller]
fn wait_values(cluster: &Cluster, expected: &[&str]) {
    eventually("the committed records", || cluster.values("x1", 0), |values| values == expected);
}

fn visible_ids(user: &Cluster) -> Vec<String> {
    user.rows("SELECT transactional_id FROM sys.transactions")
}

#[test]
fn a_transaction_needs_rights_on_its_id_its_logs_and_its_groups() {
    simulate(|| {
        let (cluster, shop) = start();
        assert_eq!(commit(&shop, "shop-1", "x1"), Ok(()));
        assert_eq!(commit(&shop, "till-1", "x1"), Err(TRANSACTIONAL_ID_DENIED));
        assert_eq!(commit(&shop, "shop-2", "other"), Err(LOG_DENIED));
        cluster.shell("grant shop --consume --log=x1 --group=shop");
        let commit_offset = |group, log| {
            let mut producer = begin(&shop, "shop-offsets", "x1")?;
            producer.send_offset(group, log, 0, 1)?;
            producer.commit()
        };
        assert_eq!(commit_offset("foreign", "x1"), Err(GROUP_DENIED));
        assert_eq!(commit_offset("shop", "other"), Err(LOG_DENIED));
        assert_eq!(commit_offset("shop", "x1"), Ok(()));
        let offsets = || cluster.rows("SELECT group_name, log, committed FROM sys.group_offsets");
        assert_eq!(eventually("the offset", offsets, |rows| !rows.is_empty()), ["shop,x1,1"]);

        let mut revoked = begin(&shop, "shop-revoked", "x1").unwrap();
        cluster.shell("revoke shop --produce --transactional-id=shop*");
        assert!(visible_ids(&shop).is_empty());
        assert_eq!(revoked.commit(), Err(TRANSACTIONAL_ID_DENIED));
        wait_values(&cluster, &["shop-1", "shop-offsets"]);
        assert_eq!(cluster.offset_at("other", 0, -1), Ok(0));
        let query =
            "SELECT principal FROM __audit WHERE outcome = 'denied' AND resource LIKE '%till-1%'";
        cluster.wait_audit(query, |rows| rows == ["User:shop"]);
    });
}

#[test]
fn kafkas_requests_manage_the_rules_of_transactional_ids() {
    simulate(|| {
        let (cluster, _) = start();
        let rival = cluster.add_user("rival", "--produce --log x*");
        let mut operator = cluster.add_user("operator", "--operation all --cluster").kafka_at(NODE);
        let granted = message!(DescribeAclsRequest {
            resource_type_filter: TRANSACTIONAL_ID,
            resource_name_filter: Some(text("shop")),
            pattern_type_filter: PREFIXED,
            principal_filter: Some(text("User:shop")),
            host_filter: Some(text("*")),
            operation: WRITE,
            permission_type: ALLOW,
        });
        let found = accepted(&mut operator, 2, &granted).resources;
        let rules = found.iter().flat_map(|resource| {
            let name = (resource.resource_type, resource.pattern_type, &*resource.resource_name);
            resource.acls.iter().map(move |rule| {
                (name, &*rule.principal, &*rule.host, rule.operation, rule.permission_type)
            })
        });
        let expected = ((TRANSACTIONAL_ID, PREFIXED, "shop"), "User:shop", "*", WRITE, ALLOW);
        assert_eq!(Vec::from_iter(rules), [expected]);
        let rule = message!(AclCreation {
            resource_type: TRANSACTIONAL_ID,
            resource_name: text("rival"),
            resource_pattern_type: PREFIXED,
            principal: text("User:rival"),
            host: text("*"),
            operation: WRITE,
            permission_type: ALLOW,
        });
        accepted(&mut operator, 2, &CreateAclsRequest::default().with_creations(vec![rule]));
        assert_eq!(commit(&rival, "rival-1", "x1"), Ok(()));
        let filter = message!(DeleteAclsFilter {
            resource_type_filter: TRANSACTIONAL_ID,
            resource_name_filter: Some(text("rival")),
            pattern_type_filter: PREFIXED,
            principal_filter: Some(text("User:rival")),
            host_filter: Some(text("*")),
            operation: WRITE,
            permission_type: ALLOW,
        });
        accepted(&mut operator, 2, &DeleteAclsRequest::default().with_filters(vec![filter]));
        assert_eq!(commit(&rival, "rival-1", "x1"), Err(TRANSACTIONAL_ID_DENIED));
        wait_values(&cluster, &["rival-1"]);
    });
}

#[test]
fn another_writer_can_neither_see_extend_nor_end_a_transaction() {
    simulate(|| {
        let (cluster, shop) = start();
        let rival = cluster.add_user("rival", "--produce --log x* --transactional-id rival-1");
        commit(&rival, "rival-1", "x1").unwrap();
        let mut owner = begin(&shop, "shop-open", "x1").unwrap();
        let mut client = rival.kafka_at(NODE);
        let listed = accepted(&mut client, 0, &ListTransactionsRequest::default());
        let listed = listed.transaction_states.iter().map(|state| state.transactional_id.as_str());
        assert_eq!(Vec::from_iter(listed), ["rival-1"]);
        assert_eq!(visible_ids(&rival), ["rival-1"]);

        let mut foreign = batch::encode(&[record("key", "foreign")]);
        foreign[ATTRIBUTES_AT] |= TRANSACTIONAL;
        let mut extend = produce("x1", "").with_transactional_id(Some(text("shop-open")));
        extend.topic_data[0].partition_data[0].records =
            Some(batch::with_session(foreign, owner.id, owner.epoch, 1).into());
        let fence = message!(InitProducerIdRequest {
            transactional_id: Some(text("shop-open")),
            transaction_timeout_ms: 60_000,
        });
        let end = message!(EndTxnRequest {
            transactional_id: text("shop-open"),
            producer_id: owner.id.into(),
            producer_epoch: owner.epoch,
        });
        let codes = [
            error_codes(&client.call(2, &fence).unwrap()),
            error_codes(&client.call(5, &end).unwrap()),
            error_codes(&client.call(9, &extend).unwrap()),
            error_codes(&client.call(12, &extend).unwrap()),
        ];
        assert_eq!(codes, [[TRANSACTIONAL_ID_DENIED]; 4]);
        let without_id = client.call(9, &extend.with_transactional_id(None)).unwrap();
        assert!(!error_codes(&without_id).is_empty());
        let with_own_id = client.call(5, &end.with_transactional_id(text("rival-1"))).unwrap();
        assert_ne!(with_own_id.error_code, 0);
        assert_eq!(owner.commit(), Ok(()));
        wait_values(&cluster, &["rival-1", "shop-open"]);
    });
}

#[test]
fn the_description_of_a_transaction_has_only_the_logs_that_its_reader_sees() {
    simulate(|| {
        let (cluster, shop) = start();
        begin(&shop, "shop-open", "x1").unwrap();
        let viewer =
            cluster.add_user("viewer", "--operation describe --transactional-id shop-open");
        assert_eq!(commit(&viewer, "shop-open", "x1"), Err(TRANSACTIONAL_ID_DENIED));
        let request =
            DescribeTransactionsRequest::default().with_transactional_ids(vec![text("shop-open")]);
        for (user, logs) in [(viewer, vec![]), (shop, vec!["x1"])] {
            let found =
                accepted(&mut user.kafka_at(NODE), 0, &request).transaction_states.remove(0);
            assert_eq!(&*found.transaction_state, "Ongoing");
            assert_eq!(Vec::from_iter(found.topics.iter().map(|log| log.topic.as_str())), logs);
        }
    });
}
