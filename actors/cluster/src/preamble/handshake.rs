//! Both sides of the handshake as state machines without I/O, and their proofs.

use super::{
    ANSWER_BYTES, HELLO_BYTES, HandshakeError, LinkAnswer, LinkHello, LinkKind, LinkWelcome,
    NONCE_BYTES, PROOF_BYTES, VERSION_MAX, VERSION_MIN, WELCOME_BYTES, WELCOME_PROVEN_BYTES,
};
use crate::{Cookie, LinkIdentity, LinkRefusal};

/// The side that dialled: `hello` → `on_answer` → `on_welcome` → `on_final_answer`.
#[derive(Debug)]
pub struct DiallerHandshake {
    local: LinkIdentity,
    hello: [u8; HELLO_BYTES],
    answer: [u8; ANSWER_BYTES],
}

impl DiallerHandshake {
    /// The nonce must never be used again.
    pub fn new(kind: LinkKind, local: LinkIdentity, nonce: [u8; NONCE_BYTES]) -> DiallerHandshake {
        let hello = LinkHello {
            version_min: VERSION_MIN,
            version_max: VERSION_MAX,
            kind,
            identity: local,
            nonce,
        };
        DiallerHandshake { local, hello: hello.encode(), answer: [0; ANSWER_BYTES] }
    }

    /// The first message.
    pub fn hello(&self) -> [u8; HELLO_BYTES] {
        self.hello
    }

    /// Takes the first answer. After Ok, a welcome follows.
    pub fn on_answer(&mut self, answer: [u8; ANSWER_BYTES]) -> Result<(), HandshakeError> {
        self.answer = answer;
        check_answer(&answer)
    }

    /// Takes the welcome. Returns the acceptor's identity, which is proven, and the proof that
    /// must be sent, for a stream with its request. After a refusal, 32 zeros must be sent
    /// instead.
    pub fn on_welcome(
        &self,
        welcome: &[u8; WELCOME_BYTES],
        cookie: &Cookie,
    ) -> Result<(LinkIdentity, [u8; PROOF_BYTES]), HandshakeError> {
        let LinkWelcome { identity, proof, .. } = LinkWelcome::decode(welcome)?;
        let exchange = Exchange { hello: &self.hello, answer: &self.answer, welcome };
        if !cookie.accepts(&exchange.message(Side::Acceptor), &proof) {
            return Err(HandshakeError::RefusedHere(LinkRefusal::WrongCookie));
        }
        if identity.store == self.local.store {
            return Err(HandshakeError::RefusedHere(LinkRefusal::SameStore));
        }
        if differ(self.local.cluster, identity.cluster) {
            return Err(HandshakeError::RefusedHere(LinkRefusal::OtherCluster));
        }
        Ok((identity, exchange.proof(cookie, Side::Dialler)))
    }

    /// Takes the last answer.
    pub fn on_final_answer(&self, answer: &[u8; ANSWER_BYTES]) -> Result<(), HandshakeError> {
        check_answer(answer)
    }
}

/// The side that accepted, after the hello: `on_hello` → `on_proof`.
#[derive(Debug)]
pub struct AcceptorHandshake {
    peer: LinkIdentity,
    hello: [u8; HELLO_BYTES],
    answer: [u8; ANSWER_BYTES],
    welcome: [u8; WELCOME_BYTES],
}

/// The result of a valid hello.
#[derive(Debug)]
pub struct AcceptedHello {
    /// Waits for the proof.
    pub handshake: AcceptorHandshake,
    /// The purpose of the connection. For a stream, a request follows the proof.
    pub kind: LinkKind,
    /// An answer and a welcome, which must be sent.
    pub reply: [u8; ANSWER_BYTES + WELCOME_BYTES],
}

impl AcceptorHandshake {
    /// Takes a hello. The nonce must never be used again. `is_own_nonce` tells whether this
    /// process has sent a hello with that nonce.
    ///
    /// A `RefusedHere` must be sent as an answer. A `Malformed` hello gets no answer.
    pub fn on_hello(
        local: LinkIdentity,
        hello: [u8; HELLO_BYTES],
        nonce: [u8; NONCE_BYTES],
        cookie: &Cookie,
        is_own_nonce: impl FnOnce(&[u8; NONCE_BYTES]) -> bool,
    ) -> Result<AcceptedHello, HandshakeError> {
        let LinkHello { version_min, version_max, kind, identity: peer, nonce: peer_nonce } =
            LinkHello::decode(&hello)?;
        let refused = |refusal| Err(HandshakeError::RefusedHere(refusal));
        let version = version_max.min(VERSION_MAX);
        if version < version_min || version < VERSION_MIN {
            return refused(LinkRefusal::NoCommonVersion);
        }
        if differ(local.cluster, peer.cluster) {
            return refused(LinkRefusal::OtherCluster);
        }
        if local.store == peer.store {
            let is_own = is_own_nonce(&peer_nonce);
            return refused(if is_own { LinkRefusal::OwnAddress } else { LinkRefusal::SameStore });
        }
        let answer = LinkAnswer::Accepted(version).encode();
        let mut welcome = LinkWelcome { identity: local, nonce, proof: [0; PROOF_BYTES] };
        let unproven = welcome.encode();
        let exchange = Exchange { hello: &hello, answer: &answer, welcome: &unproven };
        welcome.proof = exchange.proof(cookie, Side::Acceptor);
        let welcome = welcome.encode();
        let mut reply = [0; ANSWER_BYTES + WELCOME_BYTES];
        reply[..ANSWER_BYTES].copy_from_slice(&answer);
        reply[ANSWER_BYTES..].copy_from_slice(&welcome);
        let handshake = AcceptorHandshake { peer, hello, answer, welcome };
        Ok(AcceptedHello { handshake, kind, reply })
    }

    /// Takes the dialler's proof. Returns the dialler's identity, which is proven, and the
    /// answer that must be sent.
    pub fn on_proof(
        &self,
        proof: &[u8; PROOF_BYTES],
        cookie: &Cookie,
    ) -> Result<(LinkIdentity, [u8; ANSWER_BYTES]), HandshakeError> {
        let AcceptorHandshake { peer, hello, answer, welcome } = self;
        let exchange = Exchange { hello, answer, welcome };
        if !cookie.accepts(&exchange.message(Side::Dialler), proof) {
            return Err(HandshakeError::RefusedHere(LinkRefusal::WrongCookie));
        }
        Ok((*peer, *answer))
    }
}

fn check_answer(answer: &[u8; ANSWER_BYTES]) -> Result<(), HandshakeError> {
    match LinkAnswer::decode(answer)? {
        LinkAnswer::Accepted(VERSION_MIN..=VERSION_MAX) => Ok(()),
        LinkAnswer::Accepted(_) => Err(HandshakeError::RefusedHere(LinkRefusal::NoCommonVersion)),
        LinkAnswer::Refused(refusal) => Err(HandshakeError::RefusedByPeer(refusal)),
    }
}

/// Whether both clusters are known and not the same.
fn differ<T: PartialEq>(local: Option<T>, peer: Option<T>) -> bool {
    local.zip(peer).is_some_and(|(local, peer)| local != peer)
}

/// The side that makes a proof. The labels differ, so a proof cannot be reflected.
#[derive(Debug, Clone, Copy)]
enum Side {
    Acceptor,
    Dialler,
}

/// The messages that a proof covers.
struct Exchange<'a> {
    hello: &'a [u8; HELLO_BYTES],
    answer: &'a [u8; ANSWER_BYTES],
    /// Without its last bytes, which contain the acceptor's proof.
    welcome: &'a [u8; WELCOME_BYTES],
}

impl Exchange<'_> {
    fn message(&self, side: Side) -> Vec<u8> {
        let label: &[u8] = match side {
            Side::Acceptor => b"pyralog link acceptor",
            Side::Dialler => b"pyralog link dialler",
        };
        [label, self.hello, self.answer, &self.welcome[..WELCOME_PROVEN_BYTES]].concat()
    }

    fn proof(&self, cookie: &Cookie, side: Side) -> [u8; PROOF_BYTES] {
        cookie.prove(&self.message(side))
    }
}
