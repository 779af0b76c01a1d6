//! Subscriptions by name and by regular expression, and the limits.

use super::*;

fn with_pattern(id: &str, pattern: &str) -> Client {
    Client::new(id).with(|it| (it.topics, it.pattern) = (None, Some(pattern.into())))
}

#[track_caller]
fn expect_logs(client: &mut Client, fixture: &mut Fixture, logs: &[&str]) {
    client.beat(fixture).unwrap();
    assert_eq!(Vec::from_iter(client.assignment.iter().map(|topic| &topic.name)), logs);
}

#[test]
fn the_assignment_follows_a_log_that_is_created_extended_and_replaced() {
    let (mut fixture, mut a) = (Fixture::new(), Client::new("a"));
    a.expect(&mut fixture, &[]);
    fixture.set_logs(&[("log", 1)]);
    a.expect(&mut fixture, &[0]);
    fixture.set_logs(&[("log", 2)]);
    a.expect(&mut fixture, &[0, 1]);
    fixture.set_logs(&[("other", 2), ("log", 2)]);
    a.expect(&mut fixture, &[]);
    a.expect(&mut fixture, &[0, 1]);
}

#[test]
fn a_pattern_matches_the_whole_names_of_the_logs_that_its_member_may_see() {
    let (mut fixture, mut a) = (Fixture::new(), with_pattern("a", r"eu-\w+|us|__.*"));
    let logs = [("eu-1", 1), ("usa", 1), ("xeu-1", 1), ("__groups", 1), ("us", 1)];
    fixture.set_logs(&logs[..4]);
    expect_logs(&mut a, &mut fixture, &["eu-1"]);
    fixture.set_logs(&logs);
    expect_logs(&mut a, &mut fixture, &["eu-1", "us"]);

    let mut blind = with_pattern("b", ".*").with(|it| it.visible_logs = LogVisibility::default());
    expect_logs(&mut blind, &mut fixture, &[]);
    a.next.visible_logs = LogVisibility(Arc::new(|log| log == "us"));
    fixture.advance(Duration::from_secs(10));
    expect_logs(&mut a, &mut fixture, &["us"]);
    a.next.pattern = Some(String::new());
    expect_logs(&mut a, &mut fixture, &[]);
    expect_logs(&mut blind, &mut fixture, &[]);
}

#[test]
fn an_invalid_or_large_pattern_creates_no_group() {
    let mut fixture = Fixture::new().with_log();
    for pattern in ["(", "a)|(b", "(a{1000}){1000}", &"a".repeat(5_000)] {
        let refused = with_pattern("a", pattern).beat(&mut fixture);
        assert!(matches!(refused, Err(GroupError::InvalidPattern(_))), "{refused:?}");
    }
    assert_eq!(fixture.coordinator.groups(), 0);
}

#[test]
fn each_limit_refuses_a_new_member_and_keeps_the_others() {
    let limits = GroupLimits::default;
    for (limits, group, error) in [
        (GroupLimits { members_max: 1, ..limits() }, "g", GroupError::Full),
        (GroupLimits { member_bytes_max: 1_000, ..limits() }, "g", GroupError::Full),
        (GroupLimits { group_bytes_max: 2_000, ..limits() }, "g", GroupError::Full),
        (GroupLimits { state_bytes_max: 2_000, ..limits() }, "other", overloaded()),
        (GroupLimits { groups_max: 1, ..limits() }, "other", overloaded()),
    ] {
        let (mut fixture, mut a) = (Fixture::with_limits(limits).with_log(), Client::new("a"));
        a.expect(&mut fixture, &[0, 1, 2, 3]);
        let mut b = Client::new("b")
            .with(|it| (it.group, it.client_id) = (group.into(), "c".repeat(1_000)));
        assert_eq!(b.beat(&mut fixture), Err(error));
        a.expect(&mut fixture, &[0, 1, 2, 3]);
        assert_eq!((fixture.coordinator.groups(), fixture.coordinator.members()), (1, 1));
    }
}
