//! Order, flow control and errors. Most tests run with the actor on this node and on another one.

use super::*;
use crate::protocol::{self, BatchOrigin, MessagingRequest};
use pyralog_model::ErrorCode;
use tokio::time::{Instant, timeout};

/// A caller and a server: once the same node, once two nodes.
fn both_ways() -> [(Messaging, Messaging); 2] {
    let ((caller, server, _), alone) = (two_nodes(), node(1));
    [(alone.clone(), alone), (caller, server)]
}

#[pyralog_scheduler::test]
async fn a_slow_actor_makes_its_sender_wait_and_gets_everything_in_order() {
    for (caller, server) in both_ways() {
        let slot = register(&server, "slow");
        let (_, mut requests) = occupy(&slot).await;
        let (actor, mut sent) = (caller.actor::<i32, String>("slow"), 0);
        actor.wait_until_served().await;
        while timeout(SHORT_TIMEOUT, actor.send(sent)).await.is_ok() {
            sent += 1;
            // One mailbox at the actor, and one queue for the other node.
            assert!(sent <= 2_000);
        }
        assert!(sent >= 1_000);
        let unsent = actor.send_within(-2, SHORT_TIMEOUT).await.unwrap_err();
        assert_eq!(unsent.code, ErrorCode::Overloaded, "{unsent}");
        let _other = serve_echo(&server, "other", "").await;
        let full = actor.call(-1, SHORT_TIMEOUT).await.unwrap_err();
        assert_eq!(full.code, ErrorCode::Overloaded, "{full}");
        assert_eq!(caller.actor("other").call(1, TIMEOUT).await, Ok("1".to_owned()));
        tokio::spawn(async move {
            for number in sent..10_000 {
                actor.send(number).await.unwrap();
            }
        });
        for number in 0..10_000 {
            assert_eq!(requests.recv().await.unwrap().body, number);
        }
        assert_eq!(caller.metrics().messages_lost, 0);
    }
}

#[pyralog_scheduler::test]
async fn a_restart_fails_the_running_call_and_delays_the_next() {
    for (caller, server) in both_ways() {
        let slot = register(&server, "a");
        let (first, mut requests) = occupy(&slot).await;
        let actor = caller.actor::<i32, String>("a");
        let crash = async {
            drop(requests.recv().await);
            first.kill_and_wait(None).await.unwrap();
        };
        let (failed, ()) = tokio::join!(actor.call(1, TIMEOUT), crash);
        assert_eq!(failed.unwrap_err().code, ErrorCode::ActorFailed);
        let mut call = Box::pin(actor.call(2, TIMEOUT));
        assert!(timeout(SHORT_TIMEOUT, &mut call).await.is_err());
        let restart = async {
            occupy(&slot).await.1.recv().await.unwrap().reply.send("back".into());
        };
        assert_eq!(tokio::join!(call, restart).0.unwrap(), "back");
    }
}

#[pyralog_scheduler::test]
async fn a_call_that_timed_out_in_the_queue_is_not_delivered_later() {
    for (caller, server) in both_ways() {
        let slot = register(&server, "a");
        let actor = caller.actor::<i32, String>("a");
        actor.call(1, SHORT_TIMEOUT).await.unwrap_err();
        caller.drain(TIMEOUT).await;
        let (_, mut requests) = occupy(&slot).await;
        actor.send(2).await.unwrap();
        assert_eq!(requests.recv().await.unwrap().body, 2);
    }
}

#[pyralog_scheduler::test]
async fn a_caller_with_other_types_is_understood_or_refused() {
    for (caller, server) in both_ways() {
        let _slot = serve_echo(&server, "a", "").await;
        // Postcard would read this as -4.
        assert_eq!(caller.actor::<u32, String>("a").call(7, TIMEOUT).await.unwrap(), "7");
        let wrong = caller.actor::<bool, String>("a").call(true, TIMEOUT).await.unwrap_err();
        assert_eq!(wrong.code, ErrorCode::MessageInvalid);
        assert!(wrong.message.contains("expected i32"), "{wrong}");
        let reply = caller.actor::<i32, u8>("a").call(1, TIMEOUT).await.unwrap_err();
        assert!(reply.message.contains("expected u8"), "{reply}");
        let nested = caller.actor::<Option<Option<i32>>, String>("a");
        let lossy = nested.call(Some(None), TIMEOUT).await.unwrap_err();
        assert!(lossy.message.contains("would arrive as `None`"), "{lossy}");
        let sent = nested.json().call(Some(None), TIMEOUT).await.unwrap_err();
        assert!(sent.message.contains("invalid type: null"), "{sent}");
    }
}

#[pyralog_scheduler::test]
async fn a_reply_that_json_would_change_is_refused() {
    let reply_in_json = async |value| {
        let message = crate::Envelope::encode(crate::BodyFormat::Json, &()).unwrap();
        let (delivery, replied) = crate::Delivery::detached(message);
        ActorRequest::<(), Option<Option<f64>>>::decode(delivery).unwrap().reply.send(value);
        replied.await.unwrap().map(|reply| reply.body)
    };
    assert_eq!(reply_in_json(None).await.unwrap(), b"null");
    assert_eq!(reply_in_json(Some(Some(1.5))).await.unwrap(), b"1.5");
    for value in [Some(None), Some(Some(f64::NAN))] {
        let message = reply_in_json(value).await.unwrap_err().message;
        assert!(message.contains("has handled") && message.contains("as `None`"), "{message}");
    }
}

#[pyralog_scheduler::test]
async fn a_version_of_a_type_with_swapped_fields_is_understood() {
    mod old {
        #[derive(serde::Serialize)]
        pub struct Transfer {
            pub from: u8,
            pub to: u8,
        }
    }
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Transfer {
        to: u8,
        from: u8,
    }
    struct Recorder(mpsc::UnboundedSender<Envelope>);
    impl Inbox for Recorder {
        fn is_running(&self) -> bool {
            true
        }

        fn deliver(&self, delivery: Delivery) {
            self.0.send(delivery.envelope).unwrap();
        }
    }
    let (caller, server, _) = two_nodes();
    let signature = Some(signature::<Transfer, ()>());
    let listing = ActorListing { name: "a".into(), kind: "test".into(), signature };
    let slot = server.register(listing, MailboxLimits::default()).unwrap();
    let (sender, mut received) = mpsc::unbounded_channel();
    slot.occupy(std::sync::Arc::new(Recorder(sender)));
    let actor = caller.actor::<old::Transfer, ()>("a");
    let mut send = async |actor: NamedActor<_, _>| {
        actor.send(old::Transfer { from: 1, to: 2 }).await.unwrap();
        let envelope = received.recv().await.unwrap();
        (envelope.format, envelope.decode::<Transfer>().unwrap())
    };
    assert_eq!(send(actor.clone()).await, (BodyFormat::Cbor, Transfer { from: 1, to: 2 }));
    // The cluster has a node of an earlier release.
    caller.set_has_cbor(false);
    assert_eq!(send(actor.clone()).await, (BodyFormat::Json, Transfer { from: 1, to: 2 }));
    assert_eq!(send(actor.postcard()).await, (BodyFormat::Postcard, Transfer { from: 2, to: 1 }));
}

#[pyralog_scheduler::test]
async fn the_largest_reply_arrives_and_a_larger_one_is_an_error() {
    let (caller, server, _) = two_nodes();
    let slot = register(&server, "a");
    let (_, mut requests) = occupy(&slot).await;
    tokio::spawn(async move {
        while let Some(ActorRequest { body, reply }) = requests.recv().await {
            reply.send("x".repeat(body as usize));
        }
    });
    let actor = caller.actor::<i32, String>("a");
    let (first, second) = tokio::join!(actor.call(999_995, TIMEOUT), actor.call(999_995, TIMEOUT));
    assert_eq!((first.unwrap().len(), second.unwrap().len()), (999_995, 999_995));
    assert_eq!(actor.call(999_996, TIMEOUT).await.unwrap_err().code, ErrorCode::MessageInvalid);
}

#[pyralog_scheduler::test]
async fn an_unknown_or_withdrawn_name_fails_quickly() {
    for (caller, server) in both_ways() {
        let actor = caller.actor::<i32, String>("a");
        let slot = serve_echo(&server, "a", "").await;
        actor.call(1, TIMEOUT).await.unwrap();
        drop(slot);
        let started = Instant::now();
        assert_eq!(actor.call(1, TIMEOUT).await.unwrap_err().code, ErrorCode::ActorNotFound);
        assert_eq!(actor.send(1).await.unwrap_err().code, ErrorCode::ActorNotFound);
        assert!(started.elapsed() < TIMEOUT / 3);
    }
}

#[pyralog_scheduler::test]
async fn calls_go_to_the_next_node_when_the_first_dies() {
    let (caller, second, link) = two_nodes();
    let third = node(3);
    connect(&caller, &third);
    connect(&third, &caller);
    let _slots = (serve_echo(&third, "a", "third ").await, serve_echo(&second, "a", "2nd ").await);
    let actor = caller.actor::<i32, String>("a");
    actor.clone().on_node(NodeNumber(2)).wait_until_served().await;
    assert_eq!(actor.call(1, TIMEOUT).await.unwrap(), "2nd 1");
    link.set(None);
    assert_eq!(actor.call(2, TIMEOUT).await.unwrap(), "third 2");
}

#[pyralog_scheduler::test]
async fn the_death_of_a_node_ends_the_calls_that_wait_for_it() {
    let (caller, server, link) = two_nodes();
    let slot = register(&server, "a");
    let (_, mut requests) = occupy(&slot).await;
    let (actor, started) = (caller.actor::<i32, String>("a"), Instant::now());
    let die = async {
        let request = requests.recv().await;
        link.set(None);
        actor.send(2).await.unwrap();
        request
    };
    let (lost, _request) = tokio::join!(actor.call(1, 10 * TIMEOUT), die);
    assert_eq!(lost.unwrap_err().code, ErrorCode::Timeout);
    assert!(started.elapsed() < TIMEOUT);
    caller.drain(TIMEOUT).await;
    assert_eq!(caller.metrics().messages_lost, 1);
}

#[pyralog_scheduler::test]
async fn late_and_damaged_batches_are_dropped() {
    let server = node(2);
    let slot = register(&server, "a");
    let (_, mut requests) = occupy(&slot).await;
    let service = MessagingService(server);
    let batch = |number: u64| {
        let envelope = Envelope::encode(BodyFormat::Json, &number).unwrap();
        let messages = vec![protocol::QueuedMessage { call: None, envelope, _permit: None }];
        let groups = vec![protocol::MessageGroup { name: "a".into(), messages }];
        let origin = BatchOrigin { node: NodeNumber(1), run: 1, number };
        let batch = protocol::MessageBatch { replies: Vec::new(), groups };
        protocol::encode(&MessagingRequest::Deliver(origin, batch))
    };
    for length in 0..batch(9).len() {
        assert_eq!(service.call(batch(9)[..length].to_vec()).await, [0_u8; 0]);
    }
    for number in [2, 1, 2, 3] {
        service.call(batch(number)).await;
    }
    for expect in [2, 3] {
        assert_eq!(requests.recv().await.unwrap().body, expect);
    }
}

/// Loses the first batch, as a connection does that is reset.
struct ResettingLink(SimulatedLink, std::sync::Once);

impl MessagingLink for ResettingLink {
    fn call(&self, request: Vec<u8>) -> BoxFuture<'_, Result<Vec<u8>, LinkCallError>> {
        let decoded = protocol::decode::<MessagingRequest<protocol::MessageBatch>>(&request);
        if matches!(decoded, Some(MessagingRequest::Deliver(..))) && !self.1.is_completed() {
            self.1.call_once(|| ());
            return Box::pin(async { Err(LinkCallError::Unknown) });
        }
        self.0.call(request)
    }
}

#[pyralog_scheduler::test]
async fn a_reply_is_repeated_after_a_reset_of_the_link() {
    let (caller, server) = (node(1), node(2));
    connect(&caller, &server);
    let link = ResettingLink(SimulatedLink::default(), std::sync::Once::new());
    link.0.set(Some(&caller));
    let _slot = serve_echo(&server, "a", "").await;
    tokio::spawn(async move { server.peer(NodeNumber(1)).run(&server, &link).await });
    assert_eq!(caller.actor::<i32, String>("a").call(1, TIMEOUT).await.unwrap(), "1");
}
