//! The conversion of groups, and classic members in a group of the type `consumer`.

use super::*;

const ONLY_LOG: &str = "\0\0\0\x01\0\x03log";
const NO_USER_DATA: &str = "\0\0\0\0";

fn encode(partitions: &[u8]) -> String {
    let numbers = [partitions.len() as u8].into_iter().chain(partitions.iter().copied());
    ONLY_LOG.chars().chain(numbers.flat_map(|it| ['\0', '\0', '\0', it.into()])).collect()
}

fn assignment(partitions: &[u8]) -> String {
    format!("\0\0{}{NO_USER_DATA}", encode(partitions))
}

fn classic_join(member: &str, owned: &[u8]) -> JoinGroup {
    let subscription = format!("\0\x01{ONLY_LOG}{NO_USER_DATA}{}", encode(owned));
    JoinGroup { protocols: vec![("custom".into(), subscription.into())], ..join(member) }
}

fn join_now(fixture: &mut Fixture, join: JoinGroup) -> JoinGroupResult {
    let caller = fixture.call(GroupRequest::Join(join));
    fixture.joined(caller)
}

fn classic_group(join: JoinGroup, assigned: &str) -> (Fixture, JoinGroupResult) {
    let mut fixture = Fixture::new().with_log();
    let joined = join_now(&mut fixture, join);
    fixture.sync(&joined, &[(&joined.member, assigned)]).unwrap();
    (fixture, joined)
}

fn group_type(fixture: &mut Fixture) -> GroupType {
    fixture.description("g").summary.group_type
}

#[test]
fn a_running_group_changes_its_protocol_in_both_directions() {
    let (mut fixture, old) = classic_group(classic_join("", &[]), &assignment(&[0, 1, 2, 3]));
    let mut new = Client::new("new");
    new.expect(&mut fixture, &[]);
    let mut fixture = fixture.restarted();
    assert_eq!(fixture.heartbeat(&old), Err(GroupError::RebalanceInProgress));
    fixture.respond_now(GroupRequest::Commit(commit(&old, 7))).unwrap();
    let old = join_now(&mut fixture, classic_join(&old.member, &[0, 1, 2, 3]));
    assert_eq!((old.leader.as_str(), fixture.sync(&old, &[])), ("", Ok(assignment(&[0, 1]))));
    new.expect(&mut fixture, &[]);
    let old = join_now(&mut fixture, classic_join(&old.member, &[0, 1]));
    new.expect(&mut fixture, &[2, 3]);
    assert_eq!(fixture.heartbeat(&old), Ok(()));

    new.leave(&mut fixture, ConsumerHeartbeat::LEAVE);
    assert_eq!(fixture.heartbeat(&old), Err(GroupError::RebalanceInProgress));
    let old = join_now(&mut fixture, classic_join(&old.member, &[]));
    assert_eq!(fixture.sync(&old, &[]), Ok(assignment(&[0, 1, 2, 3])));
    assert_eq!(group_type(&mut fixture), GroupType::Consumer);
    fixture.advance(SESSION);
    assert!(fixture.one_stable_member().generation > old.generation);
    let mut fixture = fixture.restarted();
    assert_eq!((group_type(&mut fixture), fixture.committed()), (GroupType::Classic, Some(7)));
}

#[test]
fn a_partition_that_a_cooperative_member_still_owns_is_not_free() {
    let (mut fixture, old) = classic_group(classic_join("", &[0, 1, 2, 3]), &assignment(&[0, 1]));
    let mut new = Client::new("new");
    new.expect(&mut fixture, &[]);
    join_now(&mut fixture, classic_join(&old.member, &[0, 1]));
    new.expect(&mut fixture, &[2, 3]);
}

#[test]
fn a_static_member_changes_its_protocol_and_keeps_its_partitions() {
    let classic = JoinGroup { instance: Some("i".into()), ..classic_join("", &[]) };
    let (mut fixture, _) = classic_group(classic.clone(), &assignment(&[0, 1, 2, 3]));
    let mut new = Client::new("new").with(|it| it.instance = Some("i".into()));
    new.expect(&mut fixture, &[0, 1, 2, 3]);
    new.leave(&mut fixture, ConsumerHeartbeat::LEAVE_TEMPORARILY);
    let old = join_now(&mut fixture, classic);
    assert_eq!(fixture.sync(&old, &[]), Ok(assignment(&[0, 1, 2, 3])));
}

#[test]
fn a_group_that_cannot_be_converted_continues() {
    for (join, assigned) in [
        (classic_join("", &[]), format!("\0\0{}\0\0\0\x04task", encode(&[0]))),
        (classic_join("", &[]), "\0\0\x7f\x7f\x7f\x7f".to_owned()),
        (join(""), assignment(&[0])),
        (JoinGroup { protocol_type: "connect".into(), ..classic_join("", &[]) }, assignment(&[0])),
    ] {
        let (mut fixture, old) = classic_group(join, &assigned);
        let refused = Client::new("new").beat(&mut fixture);
        assert!(matches!(refused, Err(GroupError::NotConvertible(_))), "{refused:?}");
        assert_eq!(
            (fixture.heartbeat(&old), group_type(&mut fixture)),
            (Ok(()), GroupType::Classic)
        );
    }
    let mut fixture = Fixture::new().with_log();
    join_now(&mut fixture, classic_join("", &[]));
    assert_eq!(Client::new("new").beat(&mut fixture), Err(GroupError::ConversionDelayed));
}

#[test]
fn a_conversion_that_a_crash_cuts_short_leaves_no_member_behind() {
    let (mut fixture, _) = classic_group(classic_join("", &[]), &assignment(&[0, 1, 2, 3]));
    Client::new("lost").expect(&mut fixture, &[]);
    fixture.log.pop();
    let mut fixture = fixture.restarted();
    assert_eq!(group_type(&mut fixture), GroupType::Classic);
    Client::new("new").expect(&mut fixture, &[]);
    assert_eq!(fixture.restarted().coordinator.members(), 2);
}
