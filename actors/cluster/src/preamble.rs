//! The handshake at the beginning of every connection between nodes.
//!
//! Each node tells its identity and proves that it has the cluster's cookie. The messages have
//! fixed lengths, and numbers are big-endian. The node that dialled sends first. Bytes that are
//! no preamble get no answer.
//!
//! ```text
//!      dialler                                      acceptor
//!         │  hello, 80 bytes                            │
//!         ├────────────────────────────────────────────▶│
//!         │  answer, 12; if accepted: welcome, 96       │
//!         │◀────────────────────────────────────────────┤
//!         │  proof, 32; if bulk: request, 4             │
//!         ├────────────────────────────────────────────▶│
//!         │  answer, 12                                 │
//!         │◀────────────────────────────────────────────┤
//!         │  control: frames of the link, both ways     │
//!         │  bulk: bytes of the service, both ways      │
//!
//!   hello   0  8  magic "PYRALINK"        answer   0  8  magic "PYRALINK"
//!           8  2  lowest version                   8  1  0 accepted, else a refusal,
//!          10  2  highest version                         after which it closes
//!          12  1  kind: 1 control, 2 bulk          9  1  zero
//!          13  1  roles: 1 obelisk, 2 pyramid     10  2  version, 0 in a refusal
//!          14  2  zero
//!          16 16  cluster, 0 not known   welcome   0 16  cluster, 0 not known
//!          32  4  node, 0 not known               16  4  node, 0 not known
//!          36 16  store                           20 16  store
//!          52  8  boot                            36  8  boot
//!          60  4  zero                            44  1  roles
//!          64 16  nonce                           45  3  zero
//!                                                 48 16  nonce
//!   proof   0 32  see below                       64 32  proof
//!
//!   request 0  2  number of the service that the stream is for, 0 to watch the node
//!           2  2  zero
//! ```
//!
//! A node of a version without streams refuses a hello of kind 2 with the code 7. A node that
//! does not offer the service refuses with the code 9, in the last answer.
//!
//! The preamble may run inside TLS. A node that requires TLS refuses a plain hello with the code 10, and the
//! dialler connects again with TLS.
//!
//! A proof is an HMAC-SHA-256 with the cookie as its key. It covers a label
//! (`pyralog link acceptor` or `pyralog link dialler`), the hello, the answer and the first 64
//! bytes of the welcome. These contain both nonces, both identities and the version, so a proof
//! cannot be replayed or reflected, and no message can be changed. Proofs are compared in
//! constant time. When the acceptor's proof is wrong, the dialler sends 32 zeros as its own, so
//! that both nodes can report that the cookies differ.

mod handshake;
mod message;
#[cfg(test)]
mod tests;

pub use handshake::{AcceptedHello, AcceptorHandshake, DiallerHandshake};
pub use message::{LinkAnswer, LinkHello, LinkKind, LinkWelcome, StreamRequest};

use crate::LinkRefusal;

/// The first bytes of hello and answer.
pub const MAGIC: [u8; 8] = *b"PYRALINK";
/// The lowest version that this build supports.
pub const VERSION_MIN: u16 = 1;
/// The highest version that this build supports.
pub const VERSION_MAX: u16 = 1;
/// Bytes of a hello.
pub const HELLO_BYTES: usize = 80;
/// Bytes of an answer.
pub const ANSWER_BYTES: usize = 12;
/// Bytes of a welcome.
pub const WELCOME_BYTES: usize = 96;
/// Bytes of a welcome that its proof covers.
pub const WELCOME_PROVEN_BYTES: usize = 64;
/// Bytes of a proof.
pub const PROOF_BYTES: usize = 32;
/// Bytes of a request for a stream.
pub const REQUEST_BYTES: usize = 4;
/// Bytes of a nonce.
pub const NONCE_BYTES: usize = 16;

/// Why a handshake failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// The other side does not speak this protocol.
    #[error("{0}: is the address that of another service?")]
    Malformed(&'static str),
    /// The peer refused the link.
    #[error("the peer refuses the link: {0}")]
    RefusedByPeer(LinkRefusal),
    /// This node refused the link.
    #[error("the link was refused: {0}")]
    RefusedHere(LinkRefusal),
}

impl HandshakeError {
    /// The refusal, by whichever side.
    pub fn refusal(&self) -> Option<LinkRefusal> {
        match self {
            HandshakeError::Malformed(_) => None,
            HandshakeError::RefusedByPeer(refusal) | HandshakeError::RefusedHere(refusal) => {
                Some(*refusal)
            }
        }
    }
}
