//! A node that follows the list of another one, through lost pages, restarts and silences.

use super::*;
use proptest::prelude::*;

const PEER: NodeNumber = NodeNumber(2);

fn listing(name: String, signature_bytes: usize) -> ActorListing {
    ActorListing { name, kind: "actor".into(), signature: Some("T".repeat(signature_bytes)) }
}

fn names(registry: &ActorRegistry) -> Vec<String> {
    registry.matching("*").into_iter().map(|member| member.name).collect()
}

/// Applies pages until the observer is up to date. Returns their number.
fn catch_up(observer: &mut ActorRegistry, server: &ActorRegistry) -> usize {
    let mut pages = 0;
    while observer.position_of(PEER) != server.own_position() {
        observer.apply(PEER, server.page(observer.position_of(PEER)));
        pages += 1;
    }
    pages
}

#[derive(Debug, Clone)]
enum Step {
    Add(u8),
    Remove(u8),
    Page,
    Silence,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0_u8..80).prop_map(Step::Add),
        4 => (0_u8..80).prop_map(Step::Remove),
        2 => Just(Step::Page),
        1 => prop_oneof![4 => Just(Step::Page), 2 => Just(Step::Silence), 1 => Just(Step::Restart)],
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn events_alternate_and_the_lists_converge(steps in prop::collection::vec(step(), 0..300)) {
        let (mut server, mut observer) = (ActorRegistry::new(1), ActorRegistry::new(1));
        for step in steps {
            match step {
                Step::Add(name) => drop(server.add_own(listing(name.to_string(), 4_000))),
                Step::Remove(name) => server.remove_own(&name.to_string()),
                Step::Page => observer.apply(PEER, server.page(observer.position_of(PEER))),
                Step::Silence => observer.forget(PEER),
                Step::Restart => server = ActorRegistry::new(server.own_position().run + 1),
            }
        }
        catch_up(&mut observer, &server);
        prop_assert_eq!(names(&observer), names(&server));
        let mut present = BTreeMap::new();
        for event in observer.take_events() {
            match event {
                FlockEvent::Added(member) => {
                    prop_assert_eq!(present.insert(member.name.clone(), member), None);
                }
                FlockEvent::Removed(member) => {
                    prop_assert_eq!(present.remove(&member.name), Some(member));
                }
            }
        }
        prop_assert_eq!(present.into_values().collect::<Vec<_>>(), observer.matching("*"));
    }
}

#[test]
fn the_longest_list_arrives_in_pages_that_fit_a_call() {
    let (mut server, mut observer) = (ActorRegistry::new(1), ActorRegistry::new(1));
    for number in 0..NAMES_MAX {
        server.add_own(listing(format!("{number:0255}"), 10)).unwrap();
    }
    let refused = server.add_own(listing("one more".into(), 0)).unwrap_err();
    assert!(refused.message.contains("at most 10000 names"), "{refused}");
    let first = postcard::to_vec(&server.page(ListPosition::default())).unwrap();
    assert!(first.len() < pyralog_cluster::CALL_BYTES_MAX / 4);
    assert!(catch_up(&mut observer, &server) > 1);
    assert_eq!(names(&observer).len(), NAMES_MAX);
}

#[test]
fn invalid_and_used_names_are_refused() {
    let mut registry = ActorRegistry::new(1);
    for name in ["", "a*", "a\nb", "partitions/a/0", &"x".repeat(256)] {
        let refused = registry.add_own(listing(name.into(), 0)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::RequestInvalid, "{name}");
    }
    assert!(check_public_name("$keyed/account").is_err());
    registry.add_own(listing("Zürich/1".into(), 0)).unwrap();
    registry.set_node(NodeNumber(7));
    let again = registry.add_own(listing("Zürich/1".into(), 0)).unwrap_err();
    assert_eq!(again.code, ErrorCode::ActorExists);
    assert_eq!(registry.named("Zürich/1").map(|member| member.node.0).collect::<Vec<_>>(), [7]);
}
