//! Why a node refuses a link.
//!
//! The codes are sent before the peer has proven that it has the cookie. They must not reveal
//! anything that an attacker could use.

use std::fmt;

/// The reason of a refusal. `Display` explains it and names the remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LinkRefusal {
    /// The nodes belong to different clusters.
    OtherCluster,
    /// A proof is wrong: the cookies differ.
    WrongCookie,
    /// The nodes have no version of the protocol in common.
    NoCommonVersion,
    /// There are too many connections.
    TooManyConnections,
    /// Both nodes have the same store id: one data directory is a copy of the other.
    SameStore,
    /// A node dialled its own address.
    OwnAddress,
    /// The refusing node is of a version without streams.
    BulkNotServed,
    /// The two nodes have a link already.
    AlreadyLinked,
    /// The node does not offer the service that a stream is for.
    NoSuchService,
    /// The node is secure, and the connection has no TLS.
    TlsRequired,
    /// The code is of a later version.
    UnknownCode,
}

impl LinkRefusal {
    /// The code in the answer. Never 0, which means "accepted".
    pub fn code(self) -> u8 {
        match self {
            LinkRefusal::OtherCluster => 1,
            LinkRefusal::WrongCookie => 2,
            LinkRefusal::NoCommonVersion => 3,
            LinkRefusal::TooManyConnections => 4,
            LinkRefusal::SameStore => 5,
            LinkRefusal::OwnAddress => 6,
            LinkRefusal::BulkNotServed => 7,
            LinkRefusal::AlreadyLinked => 8,
            LinkRefusal::NoSuchService => 9,
            LinkRefusal::TlsRequired => 10,
            LinkRefusal::UnknownCode => 255,
        }
    }

    /// The refusal with this code; `None` for 0.
    pub fn from_code(code: u8) -> Option<LinkRefusal> {
        Some(match code {
            0 => return None,
            1 => LinkRefusal::OtherCluster,
            2 => LinkRefusal::WrongCookie,
            3 => LinkRefusal::NoCommonVersion,
            4 => LinkRefusal::TooManyConnections,
            5 => LinkRefusal::SameStore,
            6 => LinkRefusal::OwnAddress,
            7 => LinkRefusal::BulkNotServed,
            8 => LinkRefusal::AlreadyLinked,
            9 => LinkRefusal::NoSuchService,
            10 => LinkRefusal::TlsRequired,
            _ => LinkRefusal::UnknownCode,
        })
    }

    /// Whether the reason disappears without an operator.
    pub fn is_transient(self) -> bool {
        matches!(
            self,
            LinkRefusal::TooManyConnections
                | LinkRefusal::OwnAddress
                | LinkRefusal::AlreadyLinked
                | LinkRefusal::NoSuchService
                | LinkRefusal::TlsRequired
        )
    }
}

impl fmt::Display for LinkRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LinkRefusal::OtherCluster => {
                "the two nodes belong to different clusters: one of them has the wrong address in \
                 pharaoh_endpoints, or a data directory of another cluster"
            }
            LinkRefusal::WrongCookie => {
                "the cookies differ: copy one node's cookie file to the other, or name it with \
                 --cookie-file"
            }
            LinkRefusal::NoCommonVersion => {
                "the two nodes have no version of the link in common: upgrade the older one"
            }
            LinkRefusal::TooManyConnections => {
                "the node has too many connections of other nodes: try again later"
            }
            LinkRefusal::SameStore => {
                "both nodes run on copies of one data directory: stop one of them"
            }
            LinkRefusal::OwnAddress => "a node dialled its own address, which is harmless",
            LinkRefusal::BulkNotServed => {
                "the node that refuses has a version without streams: upgrade it"
            }
            LinkRefusal::AlreadyLinked => "the two nodes have a link already",
            LinkRefusal::NoSuchService => {
                "the node does not offer this service: it is still starting, or must be upgraded"
            }
            LinkRefusal::TlsRequired => "the node is secure, and accepts links only with TLS",
            LinkRefusal::UnknownCode => {
                "the peer refuses for a reason that only a later version knows"
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_decoded_and_unknown_codes_are_refusals() {
        for code in 1..=9 {
            assert_eq!(LinkRefusal::from_code(code).unwrap().code(), code);
        }
        assert_eq!(LinkRefusal::from_code(0), None);
        assert_eq!(LinkRefusal::from_code(77), Some(LinkRefusal::UnknownCode));
    }
}
