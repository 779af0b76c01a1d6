//! The decisions of rules, and the changes of users.

use super::*;
use Operation::*;

/// `text` is principal, name and optional host. A name that ends with `+` is a prefix.
fn rule(text: &str, operation: Operation, deny: bool) -> AccessRule {
    let words: Vec<_> = text.split(' ').collect();
    AccessRule {
        principal: words[0].into(),
        resource: ResourceType::Log,
        name: words[1].trim_end_matches('+').into(),
        prefix: words[1].ends_with('+'),
        operation,
        deny,
        host: words.get(2).copied().unwrap_or("*").into(),
    }
}

fn state(rules: &[AccessRule]) -> AccessState {
    let (mut state, changes) =
        (AccessState::default(), rules.iter().cloned().map(AccessChange::AddRule));
    let changes: Vec<_> = changes.collect();
    state.check(&changes).unwrap();
    state.apply(1, &changes);
    state
}

fn question(principal: &str, operation: Operation) -> AccessQuestion<'_> {
    let address = Some("::ffff:10.0.0.1".parse().unwrap());
    AccessQuestion { principal, subject: None, address, operation, resource: ResourceType::Log }
}

#[test]
fn a_denial_wins_and_the_default_is_a_denial() {
    let state = state(&[
        rule("User:a orders+", Write, false),
        rule("User:a orders.secret", Write, true),
        rule("User:* public", Read, false),
        rule("User:b *", All, false),
        rule("User:b __groups", Read, false),
        rule("User:b private+", Read, true),
        rule("User:c near 10.0.0.1", Read, false),
        rule("User:c far 10.0.0.2", Read, false),
        rule("User:c __+", Read, false),
    ]);
    for (principal, operation, name, expect) in [
        ("User:a", Write, "orders", true),
        ("User:a", Describe, "orders.é", true),
        ("User:a", Write, "order", false),
        ("User:a", Read, "orders", false),
        ("User:a", Write, "orders.secret", false),
        ("User:a", Describe, "orders.secret", true),
        ("User:a", Read, "public", true),
        ("User:a", Read, "public2", false),
        ("User:a", Read, "*", false),
        ("User:a", Read, "", false),
        ("Program:a", Read, "public", false),
        ("User:b", Delete, "anything", true),
        ("User:b", Read, "private.1", false),
        ("User:b", Read, "__actors", false),
        ("User:b", Read, "__audit", false),
        ("User:b", Read, "__other_sources", false),
        ("User:b", Read, "actors.dead", false),
        ("User:b", Read, "_schemas", false),
        ("User:b", Write, "_schemas", false),
        ("User:b", Describe, "_schemas", true),
        ("User:b", Read, "__groups", true),
        ("User:c", Read, "near", true),
        ("User:c", Read, "far", false),
        ("User:c", Read, "__debezium", true),
        ("User:c", Read, "__programs", false),
    ] {
        assert_eq!(
            state.authorize(question(principal, operation), name),
            expect,
            "{principal} {operation:?} {name}"
        );
    }
    assert!(!state.authorize(
        AccessQuestion { resource: ResourceType::Group, ..question("User:b", Read) },
        "g"
    ));
}

#[test]
fn some_resource_is_allowed_unless_all_are_denied() {
    let allow = rule("User:a orders+", Write, false);
    for (denied, expect) in [("orders", true), ("orders.eu+", true), ("ord+", false), ("*", false)]
    {
        let state = state(&[allow.clone(), rule(&format!("User:a {denied}"), Write, true)]);
        assert_eq!(state.authorize_any(question("User:a", Write)), expect, "{denied}");
        assert!(!state.authorize_any(question("User:a", Read)));
    }
}

#[test]
fn a_deleted_user_leaves_no_rule_and_no_quota() {
    let verifier = ScramVerifier {
        salt: vec![1],
        iterations: 4_096,
        stored_key: vec![2; 32],
        server_key: vec![3; 32],
    };
    let user = |name: &str| {
        AccessChange::CreateUser(name.into(), [(ScramMechanism::Sha256, verifier.clone())].into())
    };
    let mut state = state(&[rule("User:a *", All, false)]);
    let quota = |user: Option<&str>, rate| {
        AccessChange::SetQuota(user.map(Into::into), QuotaKind::Produce, Some(rate))
    };
    state.apply(2, &[user("a"), quota(Some("a"), 5), quota(None, 7)]);
    assert_eq!((state.users()["a"].generation, state.quota("a", QuotaKind::Produce)), (2, Some(5)));
    assert_eq!(state.check(&[user("a")]).unwrap_err().code, ErrorCode::UserExists);
    assert!(
        ["admin", "ANONYMOUS", "oidc:x", "*", ""]
            .iter()
            .all(|name| state.check(&[user(name)]).is_err())
    );
    assert!(!format!("{state:?}").contains("salt"));
    state.apply(3, &[AccessChange::DeleteUser("a".into())]);
    assert_eq!((state.rules().count(), state.quota("a", QuotaKind::Produce)), (0, Some(7)));
}

#[test]
fn no_pattern_allows_the_lease_of_the_planner() {
    let resource = ResourceType::Lease;
    let state = state(&[AccessRule { resource, ..rule("User:a *", Write, false) }]);
    let allows =
        |name| state.authorize(AccessQuestion { resource, ..question("User:a", Write) }, name);
    assert!(allows("mine") && !allows(pyralog_model::MAINTENANCE_LEASE));
}

#[test]
fn a_password_that_is_replaced_for_one_mechanism_ends_for_both() {
    use ScramMechanism::{Sha256, Sha512};
    let mut state = AccessState::default();
    let mut set = |mechanism: ScramMechanism, salt: u8| {
        let key = vec![0; mechanism.key_bytes()];
        let verifier = ScramVerifier {
            salt: vec![salt],
            iterations: 4_096,
            stored_key: key.clone(),
            server_key: key,
        };
        state.apply(1, &[AccessChange::SetVerifier("a".into(), mechanism, Some(verifier))]);
        state.users()["a"].verifiers.len()
    };
    assert_eq!([set(Sha256, 1), set(Sha512, 1), set(Sha256, 2)], [1, 2, 1]);
    assert_eq!([set(Sha512, 3), set(Sha256, 4)], [2, 2]);
}
