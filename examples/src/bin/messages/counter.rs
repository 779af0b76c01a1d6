//! An actor that counts numbered messages and notices gaps in their order.

use pyralog::ractor::{Actor, ActorProcessingErr, ActorRef};
use pyralog::{ActorRequest, ApiError, NamedActor, Pyralog};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
pub enum Message {
    /// A number and some payload.
    Number(u64, String),
    Tally,
    Reset,
    /// Handles nothing for so many milliseconds.
    Pause(u64),
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Tally {
    pub received: u64,
    pub out_of_order: u64,
}

impl Tally {
    pub async fn apply(&mut self, message: Message) {
        match message {
            Message::Number(number, _) => {
                self.out_of_order += u64::from(number != self.received);
                self.received += 1;
            }
            Message::Tally => {}
            Message::Reset => *self = Tally::default(),
            Message::Pause(milliseconds) => {
                tokio::time::sleep(Duration::from_millis(milliseconds)).await;
            }
        }
    }
}

pub type CounterActor = NamedActor<Message, Tally>;

struct Counter;

impl Actor for Counter {
    type Msg = ActorRequest<Message, Tally>;
    type State = Tally;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<Tally, ActorProcessingErr> {
        Ok(Tally::default())
    }

    async fn handle(
        &self,
        _myself: ActorRef<Self::Msg>,
        ActorRequest { body, reply }: Self::Msg,
        tally: &mut Tally,
    ) -> Result<(), ActorProcessingErr> {
        tally.apply(body).await;
        reply.send(*tally);
        Ok(())
    }
}

pub async fn serve_counter(node: &Pyralog, name: &str) -> Result<(), ApiError> {
    node.serve(&format!("counter/{name}"), |context| {
        Actor::spawn_linked(None, Counter, (), context.supervisor())
    })
    .await
}
