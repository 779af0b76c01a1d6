//! Encodes the handshake of the link and of ractor_cluster from their documentation. It shares no
//! code with the product.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

pub const MAGIC: &[u8; 8] = b"PYRALINK";
pub const ANSWER_BYTES: usize = 12;
pub const WELCOME_BYTES: usize = 96;
/// The part of the welcome that the proof covers.
const WELCOME_PROVEN_BYTES: usize = 64;

/// The identity of the fuzzer.
#[derive(Clone, Copy)]
pub struct FakeNode {
    pub cluster: u128,
    pub store: u128,
    pub boot: u64,
}

impl FakeNode {
    /// The hello, which opens a link.
    pub fn hello(&self) -> [u8; 80] {
        let mut out = [0; 80];
        out[..8].copy_from_slice(MAGIC);
        // Protocol versions 1 to 1, a control link, a Pyramid.
        out[8..14].copy_from_slice(&[0, 1, 0, 1, 1, 2]);
        out[16..32].copy_from_slice(&self.cluster.to_be_bytes());
        out[36..52].copy_from_slice(&self.store.to_be_bytes());
        out[52..60].copy_from_slice(&self.boot.to_be_bytes());
        // The nonce does not need to be random here.
        out[64..72].copy_from_slice(&self.boot.to_be_bytes());
        out
    }

    /// The name of this peer in ractor_cluster.
    pub fn name(&self) -> String {
        let node = format!("{:032x}-{}", self.store, self.boot);
        format!("{node}@{node}")
    }

    /// The process group in which the node looks for this peer's router.
    pub fn group(&self) -> String {
        format!("pyralog-router/{:032x}-{}", self.store, self.boot)
    }

    /// A heartbeat: service 0 and the sender's identity.
    pub fn beat(&self) -> Vec<u8> {
        let mut out = vec![0, 0];
        out.extend_from_slice(&self.store.to_be_bytes());
        out.extend_from_slice(&self.boot.to_be_bytes());
        out.extend_from_slice(&self.cluster.to_be_bytes());
        out.extend_from_slice(&[0; 4]);
        out
    }
}

/// The proof of the peer that connects. `answered` is the answer and the welcome.
pub fn proof(cookie: &[u8; 32], hello: &[u8], answered: &[u8]) -> [u8; 32] {
    let covered = &answered[..ANSWER_BYTES + WELCOME_PROVEN_BYTES];
    mac(cookie, &[b"pyralog link dialler", hello, covered])
}

/// The cookie of ractor_cluster, which is derived from the node's cookie.
pub fn secret(cookie: &[u8; 32]) -> String {
    let derived = mac(cookie, &[b"pyralog ractor_cluster cookie"]);
    derived.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The reply to a challenge of ractor_cluster.
pub fn digest(secret: &str, challenge: u32) -> [u8; 32] {
    Sha256::digest([&challenge.to_be_bytes()[..], secret.as_bytes()].concat()).into()
}

fn mac(cookie: &[u8; 32], parts: &[&[u8]]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(cookie).expect("any key length is valid");
    for part in parts {
        mac.update(part);
    }
    mac.finalize().into_bytes().into()
}
