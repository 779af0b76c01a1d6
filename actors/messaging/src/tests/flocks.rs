//! Flocks while nodes die and return.

use super::*;
use tokio::time::timeout;

#[pyralog_scheduler::test]
async fn each_death_and_each_return_is_one_event_for_each_member() {
    let (observer, mut server, link) = two_nodes();
    let flock = observer.flock("worker/*");
    let (_, mut events) = flock.subscribe();
    let join = |text: String, name: &String| format!("{text} {name}");
    let name_of = |member: FlockActor| async move { Ok(member.name.clone()) };
    let mut names = flock.deploy_reduce(join, String::new(), name_of);
    for round in 0..20 {
        let _slots = ["worker/b", "worker/a", "idle"].map(|name| register(&server, name));
        link.set(Some(&server));
        for _ in 0..2 {
            assert!(matches!(events.next().await, FlockEvent::Added(_)));
        }
        names.wait_for(|names| names == " worker/a worker/b").await.unwrap();
        server = node(2);
        // Except for one round, the node is back before it was missed.
        link.set((round != 7).then_some(&server));
        for _ in 0..2 {
            assert!(matches!(events.next().await, FlockEvent::Removed(_)));
        }
        names.wait_for(String::is_empty).await.unwrap();
    }
}

#[pyralog_scheduler::test]
async fn a_short_silence_removes_nobody() {
    let (observer, server, link) = two_nodes();
    let (_, mut events) = observer.flock("*").subscribe();
    let _slot = register(&server, "a");
    events.next().await;
    link.set(None);
    assert!(timeout(2 * SHORT_TIMEOUT, events.next()).await.is_err());
    link.set(Some(&server));
    let _next = register(&server, "b");
    assert!(matches!(events.next().await, FlockEvent::Added(member) if member.name == "b"));
}

#[pyralog_scheduler::test]
async fn a_subscriber_that_falls_behind_gets_the_difference() {
    let server = node(1);
    let (gone, _kept) = (register(&server, "gone"), register(&server, "kept"));
    let (_, mut events) = server.flock("*").subscribe();
    drop(gone);
    (0..2_000).for_each(|_| drop(register(&server, "brief")));
    let _new = register(&server, "new");
    assert!(matches!(events.next().await, FlockEvent::Removed(member) if member.name == "gone"));
    assert!(matches!(events.next().await, FlockEvent::Added(member) if member.name == "new"));
    assert!(timeout(SHORT_TIMEOUT, events.next()).await.is_err());
}

#[pyralog_scheduler::test]
async fn a_map_asks_each_member_on_its_own_node_and_repeats() {
    let (caller, server, _) = two_nodes();
    let _slots =
        (serve_echo(&caller, "a", "here ").await, serve_echo(&server, "a", "there ").await);
    let (question, asked) = watch::channel(0);
    let ask = move |member: FlockActor| {
        let body = *asked.borrow();
        async move { member.call::<i32, String>(body, TIMEOUT).await }
    };
    let mut replies = caller.flock("a").every(SHORT_TIMEOUT).deploy_map(ask);
    for expect in [["here 0", "there 0"], ["here 3", "there 3"]] {
        let reached = replies.wait_for(|replies| replies.values().eq(expect));
        assert!(timeout(TIMEOUT, reached).await.is_ok(), "{expect:?}");
        question.send_replace(3);
    }
}
