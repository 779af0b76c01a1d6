//! Logins and rights on a running node.

use pyralog_access::{Access, Caller, ClientInfo};
use pyralog_directory::AccessChange;
use pyralog_env::{RealClock, RealEntropy};
use pyralog_model::{
    AUDIT_LOG, AccessRule, ErrorCode, Offset, Operation, PartitionId, ResourceType,
};
use pyralog_shen::test_node::{TestMachine, TestPyramid};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PASSWORD: &str = "the first password";

/// Returns a login of the user `shop`, who has no rules.
async fn start() -> (TestPyramid, Access, Caller) {
    let node = TestMachine::new(1).start().await;
    let (hub, clock) = (node.shen.view().pharaoh().hub().clone(), Arc::new(RealClock::default()));
    let access = Access::new(Default::default(), hub, clock, Arc::new(RealEntropy));
    let verifiers = access.verifiers_of(PASSWORD.into()).await.unwrap();
    change(&node, AccessChange::CreateUser("shop".into(), verifiers)).await;
    let address = Ipv4Addr::LOCALHOST.into();
    let client = ClientInfo { address, protocol: "kafka", has_tls: true, certificate: None };
    let caller = access.login_with_password(&client, "shop", PASSWORD.as_bytes()).await.unwrap();
    (node, access, caller)
}

async fn change(node: &TestPyramid, change: AccessChange) {
    node.shen.admin().change_access(&[change]).await.unwrap();
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_right_in_use_ends_with_its_rule() {
    let (node, _, caller) = start().await;
    let rule = AccessRule {
        principal: "User:shop".into(),
        resource: ResourceType::Log,
        name: "orders".into(),
        prefix: false,
        operation: Operation::Read,
        deny: false,
        host: "*".into(),
    };
    change(&node, AccessChange::AddRule(rule.clone())).await;
    caller.check(Operation::Read, ResourceType::Log, "orders").unwrap();
    caller.check_again().unwrap();
    change(&node, AccessChange::DeleteRule(rule)).await;
    assert_eq!(caller.check_again().unwrap_err().code, ErrorCode::Forbidden);
    assert!(caller.check(Operation::Read, ResourceType::Log, "orders").is_err());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_denial_that_an_earlier_release_has_stored_as_typed_is_corrected() {
    let (mut node, access, _) = start().await;
    for deny in [true, false] {
        let rule = AccessRule {
            principal: "User:CN = intern, O = Acme".into(),
            resource: ResourceType::Log,
            name: "salaries".into(),
            prefix: false,
            operation: Operation::Read,
            deny,
            host: "*".into(),
        };
        change(&node, AccessChange::AddRule(rule)).await;
    }
    node.supervise(access.children(Some(node.shen.clone())).into()).await;
    sleep(Duration::from_secs(11)).await;
    let expected = [
        "User:CN = intern, O = Acme may read log salaries",
        "User:CN=intern,O=Acme may not read log salaries",
        "User:O=Acme,CN=intern may not read log salaries",
    ];
    assert_eq!(Vec::from_iter(access.state().rules().map(ToString::to_string)), expected);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_login_ends_with_its_password() {
    let (node, access, caller) = start().await;
    caller.check_login().unwrap();
    let verifiers = access.verifiers_of("the second password".into()).await.unwrap();
    change(&node, AccessChange::SetPassword("shop".into(), verifiers)).await;
    assert_eq!(caller.check_login().unwrap_err().code, ErrorCode::Unauthenticated);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_denial_reaches_the_audit_log() {
    let (mut node, access, caller) = start().await;
    caller.check(Operation::Read, ResourceType::Log, "salaries").unwrap_err();
    node.supervise(access.children(Some(node.shen.clone())).into()).await;
    let audited = async || {
        let id = PartitionId::new(node.shen.view().log(AUDIT_LOG)?.number.0, 0);
        let bytes =
            node.shen.records().read(id, Offset::ZERO, 1 << 20).await.ok()?.batches.concat();
        String::from_utf8_lossy(&bytes).find("salaries")
    };
    let waiting = async {
        while audited().await.is_none() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(30), waiting).await.expect("the log has no denial");
}
