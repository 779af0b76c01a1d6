//! The queue against a peer that accepts random shares of each batch.

use super::*;
use crate::envelope::{BodyFormat, Envelope};
use crate::protocol;
use proptest::prelude::*;

/// Queues a message that begins with `number`. Returns false if the queue of the name is full.
fn push(queue: &mut SendQueue, name: &str, number: u32, bytes: usize) -> bool {
    let Some(permit) = queue.counter(name).try_acquire(bytes) else { return false };
    let mut body = number.to_be_bytes().to_vec();
    body.resize(bytes, 0);
    let envelope = Envelope { format: BodyFormat::Postcard, body };
    queue.push(name, QueuedMessage { call: None, envelope, _permit: Some(permit) });
    true
}

fn number(message: &QueuedMessage) -> u32 {
    u32::from_be_bytes(*message.envelope.body.first_chunk().unwrap())
}

#[derive(Debug, Clone)]
enum Step {
    Push { name: u8, bytes: usize },
    Take,
    Accept(usize),
    NotSent,
}

fn step() -> impl Strategy<Value = Step> {
    let bytes = prop_oneof![30 => 4_usize..200, 3 => Just(70_000), 1 => Just(MESSAGE_BYTES_MAX)];
    prop_oneof![
        10 => (0_u8..3, bytes).prop_map(|(name, bytes)| Step::Push { name, bytes }),
        2 => Just(Step::Take),
        2 => (0_usize..6).prop_map(Step::Accept),
        1 => Just(Step::NotSent),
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
    fn each_message_arrives_once_and_in_order(steps in prop::collection::vec(step(), 0..200)) {
        let (mut queue, mut now) = (SendQueue::default(), Instant::now());
        let (mut sent, mut received) = (BTreeMap::new(), BTreeMap::new());
        let mut in_flight: Option<MessageBatch> = None;
        let drain = (0..300).flat_map(|_| [Step::Take, Step::Accept(usize::MAX)]);
        for (next, step) in (0..).zip(steps.into_iter().chain(drain)) {
            now += Duration::from_millis(1);
            match step {
                Step::Push { name, bytes } => {
                    if push(&mut queue, &name.to_string(), next, bytes) {
                        sent.entry(name.to_string()).or_insert_with(Vec::new).push(next);
                    }
                }
                Step::Take if in_flight.is_none() => {
                    in_flight = queue.take_batch(now, |_| true);
                    prop_assert!(protocol::encode(&in_flight).len() < MESSAGE_BYTES_MAX + 1_000);
                }
                Step::Take => {}
                Step::Accept(count) => {
                    for group in in_flight.take().unwrap_or_default().groups {
                        for message in group.messages.iter().take(count) {
                            let numbers = received.entry(group.name.clone());
                            numbers.or_insert_with(Vec::new).push(number(message));
                        }
                        queue.complete(now, group, GroupOutcome::Accepted(count));
                    }
                }
                Step::NotSent => queue.put_back(now, in_flight.take().unwrap_or_default()),
            }
        }
        prop_assert_eq!(received, sent);
        prop_assert!(queue.names.is_empty());
    }
}

#[test]
fn a_full_actor_delays_no_other() {
    let (mut queue, now) = (SendQueue::default(), Instant::now());
    push(&mut queue, "full", 0, 4);
    let group = queue.take_batch(now, |_| true).unwrap().groups.remove(0);
    queue.complete(now, group, GroupOutcome::Accepted(0));
    push(&mut queue, "other", 1, 4);
    let batch = queue.take_batch(now, |_| true).unwrap();
    assert_eq!(batch.groups.iter().map(|group| &group.name).collect::<Vec<_>>(), ["other"]);
    assert_eq!(queue.next_retry(), Some(now + DELAY_MIN));
}

#[test]
fn small_messages_do_not_keep_a_large_one_out() {
    let (mut queue, now) = (SendQueue::default(), Instant::now());
    push(&mut queue, "m", 0, MESSAGE_BYTES_MAX);
    let mut names = Vec::new();
    for number in 0..3 {
        push(&mut queue, "a", number, 4);
        push(&mut queue, "z", number, 4);
        let batch = queue.take_batch(now, |_| true).unwrap();
        names.extend(batch.groups.into_iter().map(|group| group.name));
    }
    assert!(names.contains(&"m".to_owned()), "{names:?}");
}
