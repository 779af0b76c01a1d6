//! Real actors on several nodes of one process. The network between them is simulated.

mod delivery;
mod flocks;

use crate::peer::MessagingLink;
use crate::service::MessagingService;
use crate::*;
use futures::future::BoxFuture;
use pyralog_cluster::{LinkCallError, LinkService};
use pyralog_env::RealEntropy;
use pyralog_model::NodeNumber;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

const TIMEOUT: Duration = Duration::from_secs(30);
/// For calls that are expected to time out.
const SHORT_TIMEOUT: Duration = Duration::from_millis(100);

/// The way to a node. It is empty while the node is down. A change ends the calls in flight.
#[derive(Clone, Default)]
struct SimulatedLink(watch::Sender<Option<Messaging>>);

impl SimulatedLink {
    fn set(&self, node: Option<&Messaging>) {
        self.0.send_replace(node.cloned());
    }
}

impl MessagingLink for SimulatedLink {
    fn call(&self, request: Vec<u8>) -> BoxFuture<'_, Result<Vec<u8>, LinkCallError>> {
        Box::pin(async move {
            assert!(request.len() <= pyralog_cluster::CALL_BYTES_MAX);
            let mut link = self.0.subscribe();
            let node = link.borrow().clone().ok_or(LinkCallError::Down)?;
            tokio::select! {
                biased;
                _ = link.changed() => Err(LinkCallError::Unknown),
                response = MessagingService(node).call(request) => Ok(response),
            }
        })
    }
}

fn node(number: u32) -> Messaging {
    let messaging = Messaging::new(&RealEntropy);
    messaging.set_node(NodeNumber(number));
    messaging.set_has_cbor(true);
    messaging
}

/// Lets `from` reach `to`.
fn connect(from: &Messaging, to: &Messaging) -> SimulatedLink {
    let (link, from, peer) = (SimulatedLink::default(), from.clone(), to.node());
    link.set(Some(to));
    from.expect(peer);
    let used = link.clone();
    tokio::spawn(async move { from.peer(peer).run(&from, &used).await });
    link
}

/// A caller, a server, and the way from the caller to the server.
fn two_nodes() -> (Messaging, Messaging, SimulatedLink) {
    let (caller, server) = (node(1), node(2));
    connect(&server, &caller);
    let link = connect(&caller, &server);
    (caller, server, link)
}

/// Passes its requests to the test.
struct Forwarder;

type Request = ActorRequest<i32, String>;

impl Actor for Forwarder {
    type Msg = Request;
    type State = mpsc::UnboundedSender<Request>;
    type Arguments = Self::State;

    async fn pre_start(
        &self,
        _: ActorRef<Request>,
        test: Self::State,
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(test)
    }

    async fn handle(
        &self,
        _: ActorRef<Request>,
        request: Request,
        test: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        test.send(request).map_err(|_| "the test has ended".into())
    }
}

fn register(node: &Messaging, name: &str) -> ActorSlot {
    let signature = Some(signature::<i32, String>());
    let listing = ActorListing { name: name.into(), kind: "test".into(), signature };
    node.register(listing, MailboxLimits::default()).unwrap()
}

async fn occupy(slot: &ActorSlot) -> (ActorRef<Request>, mpsc::UnboundedReceiver<Request>) {
    let (sender, requests) = mpsc::unbounded_channel();
    let (actor, _) = Actor::spawn(None, Forwarder, sender).await.unwrap();
    slot.occupy_with(actor.clone());
    (actor, requests)
}

/// Serves an actor that replies with `prefix` and the request.
async fn serve_echo(node: &Messaging, name: &str, prefix: &'static str) -> ActorSlot {
    let slot = register(node, name);
    let (_, mut requests) = occupy(&slot).await;
    tokio::spawn(async move {
        while let Some(ActorRequest { body, reply }) = requests.recv().await {
            reply.send(format!("{prefix}{body}"));
        }
    });
    slot
}
