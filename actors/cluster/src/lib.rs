//! Connections between nodes, all authenticated by the same preamble: one control link per pair
//! of nodes, and any number of streams for bulk data.
//!
//! # Control links
//!
//! ```text
//!   outbound ─── connect ───▶ inbound
//!      └──────── preamble ───────┘      both sides prove that they have the cookie
//!      └───── ractor_cluster ────┘      carries the messages of remote actors
//!      └────────── router ───────┘      one actor per node: requests in, replies out
//!                 detector              notices a silent peer
//! ```
//!
//! ractor_cluster does not reconnect, has no backpressure, does not notice dead peers, and
//! one idle client blocks its accept loop. This crate does all of that. It gives
//! ractor_cluster only authenticated streams, which fail by themselves when the peer is gone.
//!
//! The handshake ([`preamble`]) and the detector are state machines without I/O.
//!
//! # Calls
//!
//! `service_ids` lists all services. [`NodeRequest`] ties a request to its service and its response.
//!
//! # Streams
//!
//! Records, forwarded requests and replication must not delay control messages. So they use
//! streams ([`PeerStream`]): each is a TCP connection of its own to one numbered
//! [`StreamService`] of the peer. The kernel does the flow control. [`Links::serve_http`] and
//! [`Links::http_client`] exchange HTTP requests over streams.
//!
//! # Simulations
//!
//! [`Links::simulated`] runs a node on a [`SimulatedNetwork`] instead of TCP.

mod identity;
mod refusal;
mod requests;
mod service_ids;

pub mod preamble;

mod connection;
mod detector;
mod frames;
mod link;
mod link_stream;
mod link_tls;
mod network;
mod simulated_session;

mod connect;
mod link_table;
mod links;
mod monitor;
mod peer;
mod renewal;

mod http;
mod streams;

mod children;
mod inbound;
mod outbound;
mod router;
mod server;

pub use children::{LinkArguments, link_child};
pub use http::{PeerHttpClient, PeerHttpError};
pub use identity::{LinkIdentity, LocalIdentity, PeerIdentity};
pub use links::{LinkInfo, LinkSettings, Links};
pub use network::{SimulatedNetwork, SimulatedSocket};
pub use peer::{CALL_BYTES_MAX, LinkCallError, PeerHandle, PeerState};
pub use pyralog_trust::{Cookie, CookieError};
pub use refusal::LinkRefusal;
pub use requests::{NodeMessage, NodeRequest, request_service};
pub use router::{LinkService, ServiceFuture};
pub use service_ids::{CallServiceId, StreamServiceId};
pub use streams::{PeerStream, PeerStreamReader, PeerStreamWriter, StreamError, StreamService};
