//! Validates the frames of a peer before ractor_cluster gets their last byte.
//!
//! ractor_cluster trusts every peer that has the cookie: one frame of 2 MiB can name half a
//! million actors, and ractor_cluster allocates 10 kB for each. Therefore the reading half of a
//! link parses the stream itself. A frame is a length of eight bytes, big-endian, and a
//! protobuf message with one field. The link ends at the first frame that no node sends:
//!
//! ```text
//!   field        bytes      further rules
//!   1 auth       <= 1 Ki    only at the beginning; its name is the one that the preamble
//!                           has proven
//!   2 node       <= 1.25 Mi only after the authentication
//!   3 control    <= 1 Ki    only after the authentication; names a bounded number of actors,
//!                           does not ask for other peers, says "ready" once
//! ```

mod protobuf;
#[cfg(test)]
mod tests;

use self::protobuf::{Fields, field_key, only_field, read_varint};
use crate::peer::CALL_BYTES_MAX;
use crate::server::FRAME_BYTES_MAX;

/// A message to an actor: the largest call body, and 256 KiB for its envelope.
const NODE_BYTES_MAX: usize = CALL_BYTES_MAX + (1 << 18);
const _: () = assert!(NODE_BYTES_MAX as u64 <= FRAME_BYTES_MAX);
/// Frames of the other kinds.
const SMALL_BYTES_MAX: usize = 1 << 10;
/// Key and length of a frame's field: one byte and at most four bytes.
const HEADER_BYTES_MAX: usize = 5;
/// One more than usual: it replaces an earlier session of the same node.
const AUTH_FRAMES_MAX: u32 = 4;
/// Actors and groups that a peer may name during one link. A restarted actor has a new name.
/// Nodes have few remote actors, so this lasts long; after that the link is replaced.
const NAMES_MAX: usize = 64;

const AUTH: u8 = field_key(1);
const NODE: u8 = field_key(2);
const CONTROL: u8 = field_key(3);
/// The field of a control message.
const PING: u8 = field_key(3);

/// The peer sent something that no node sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the peer sent {0}, which no node does")]
pub(crate) struct ProtocolViolation(&'static str);

/// Checks the incoming bytes of one link.
#[derive(Debug)]
pub(crate) struct FrameValidator {
    /// The peer's name in ractor_cluster, from the identity that the preamble has proven.
    name: String,
    auth_frames_min: u32,
    auth_frames: u32,
    has_session: bool,
    is_ready: bool,
    names: usize,
    position: FramePosition,
}

/// Where in a frame the next byte belongs.
#[derive(Debug)]
enum FramePosition {
    /// In the length, of which so many bytes have arrived.
    Length([u8; 8], usize),
    /// In the part that is buffered: the header of a node message, else the whole frame.
    Buffered { bytes: Vec<u8>, length: usize },
    /// In the rest of a node message, so many bytes before its end.
    Unbuffered(usize),
}

impl FrameValidator {
    pub(crate) fn new(name: String, is_outbound: bool) -> FrameValidator {
        FrameValidator {
            name,
            // The dialler receives status, challenge and proof; the acceptor name and proof.
            auth_frames_min: if is_outbound { 3 } else { 2 },
            auth_frames: 0,
            has_session: false,
            is_ready: false,
            names: 0,
            position: FramePosition::Length([0; 8], 0),
        }
    }

    /// Checks the next bytes of the stream. Returns how many frames end in them.
    pub(crate) fn check(&mut self, mut bytes: &[u8]) -> Result<u64, ProtocolViolation> {
        let mut ended = 0;
        while !bytes.is_empty() {
            bytes = match &mut self.position {
                FramePosition::Length(length, arrived) => {
                    let count = (length.len() - *arrived).min(bytes.len());
                    let (head, rest) = bytes.split_at(count);
                    length[*arrived..*arrived + count].copy_from_slice(head);
                    *arrived += count;
                    if *arrived == length.len() {
                        self.position = begin_frame(u64::from_be_bytes(*length))?;
                    }
                    rest
                }
                FramePosition::Buffered { bytes: buffer, length } => {
                    let is_node = buffer.first().or(bytes.first()) == Some(&NODE);
                    if !is_node && *length > SMALL_BYTES_MAX {
                        return Err(ProtocolViolation("a long frame that is no message"));
                    }
                    let buffered = if is_node { HEADER_BYTES_MAX.min(*length) } else { *length };
                    let (head, rest) = bytes.split_at((buffered - buffer.len()).min(bytes.len()));
                    buffer.extend_from_slice(head);
                    if buffer.len() == buffered {
                        let (buffer, length) = (std::mem::take(buffer), *length);
                        self.position = FramePosition::Unbuffered(length - buffer.len());
                        self.check_frame(&buffer, length)?;
                    }
                    rest
                }
                FramePosition::Unbuffered(left) => {
                    let rest = &bytes[(*left).min(bytes.len())..];
                    *left -= bytes.len() - rest.len();
                    rest
                }
            };
            if let FramePosition::Unbuffered(0) = self.position {
                ended += 1;
                self.position = FramePosition::Length([0; 8], 0);
            }
        }
        Ok(ended)
    }

    /// Checks a frame of `length` bytes by its buffered part.
    fn check_frame(&mut self, buffer: &[u8], length: usize) -> Result<(), ProtocolViolation> {
        let (body, rest) = read_varint(&buffer[1..])
            .ok_or(ProtocolViolation("a frame without a length inside"))?;
        if body != (length - (buffer.len() - rest.len())) as u64 {
            return Err(ProtocolViolation("a frame of more than one field"));
        }
        match buffer[0] {
            AUTH => self.check_auth(rest),
            _ if self.auth_frames < self.auth_frames_min => {
                Err(ProtocolViolation("something else before the authentication"))
            }
            NODE => {
                self.has_session = true;
                Ok(())
            }
            CONTROL => self.check_control(rest),
            _ => Err(ProtocolViolation("a frame of an unknown kind")),
        }
    }

    fn check_auth(&mut self, body: &[u8]) -> Result<(), ProtocolViolation> {
        self.auth_frames += 1;
        if self.has_session || self.auth_frames > AUTH_FRAMES_MAX {
            return Err(ProtocolViolation("an authentication without end"));
        }
        let (number, message) =
            only_field(body).ok_or(ProtocolViolation("a broken authentication"))?;
        // Messages 1 and 4 contain the name of the sender.
        if !matches!(number, 1 | 4) {
            return Ok(());
        }
        let mut has_name = false;
        for field in Fields(message) {
            let (number, value) = field.ok_or(ProtocolViolation("a broken name"))?;
            if number == 1 && value != self.name.as_bytes() {
                return Err(ProtocolViolation("a name that is not its own"));
            }
            has_name |= number == 1;
        }
        if has_name { Ok(()) } else { Err(ProtocolViolation("no name")) }
    }

    fn check_control(&mut self, body: &[u8]) -> Result<(), ProtocolViolation> {
        self.has_session = true;
        let (number, message) =
            only_field(body).ok_or(ProtocolViolation("a broken control message"))?;
        match number {
            // Actors were spawned; actors joined a group.
            1 | 5 => {
                for field in Fields(message) {
                    field.ok_or(ProtocolViolation("a broken list of actors"))?;
                    self.names += 1;
                }
            }
            // Actors terminated, ping, pong, actors left a group.
            2 | 3 | 4 | 6 => (),
            9 if !self.is_ready => self.is_ready = true,
            _ => return Err(ProtocolViolation("a control message that is out of place")),
        }
        match self.names {
            0..=NAMES_MAX => Ok(()),
            _ => Err(ProtocolViolation("more names of actors than are allowed")),
        }
    }
}

/// True if these bytes are one whole frame with a ping of ractor_cluster.
pub(crate) fn is_ping(bytes: &[u8]) -> bool {
    let Some((length, frame)) = bytes.split_first_chunk() else { return false };
    let is_whole = u64::from_be_bytes(*length) == frame.len() as u64;
    is_whole && matches!(*frame, [CONTROL, _, PING, ..])
}

fn begin_frame(length: u64) -> Result<FramePosition, ProtocolViolation> {
    match usize::try_from(length) {
        // The shortest frame has a key and a length.
        Ok(0 | 1) => Err(ProtocolViolation("an empty frame")),
        Ok(length @ ..=NODE_BYTES_MAX) => Ok(FramePosition::Buffered { bytes: Vec::new(), length }),
        _ => Err(ProtocolViolation("a frame that is too long")),
    }
}
