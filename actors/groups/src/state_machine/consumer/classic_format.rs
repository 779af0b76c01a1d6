//! The subscriptions and assignments of consumers of the classic protocol.
//!
//! ```text
//!  subscription  version i16 │ names │ user data │ from version 1 on: owned partitions │ …
//!  assignment    version i16 │ partitions │ user data
//!  partitions    count i32 × ( name │ count i32 × i32 )
//! ```
//!
//! A client can send any bytes, so the decoder reserves no memory by a count.

use super::Partitions;
use crate::log_catalog::{AssignedTopic, LogCatalog};
use bytes::{Buf, BufMut, Bytes};
use std::collections::BTreeSet;

/// Kafka's own assignors. They work without their user data.
const STANDARD_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

pub(super) struct ClassicSubscription {
    pub(super) topics: BTreeSet<String>,
    /// The partitions that a cooperative member keeps reading during a rebalance.
    pub(super) owned: Partitions,
}

/// Returns `None` for another format, and for user data that `assignor` may need.
pub(super) fn decode_subscription(
    mut bytes: &[u8],
    assignor: &str,
    catalog: &LogCatalog,
) -> Option<ClassicSubscription> {
    let version = bytes.try_get_i16().ok()?;
    let mut topics = BTreeSet::new();
    for _ in 0..bytes.try_get_i32().ok()? {
        topics.insert(read_name(&mut bytes)?.to_owned());
    }
    skip_user_data(&mut bytes, assignor)?;
    // Some clients name version 1 and write the fields of version 0.
    let owned = match version >= 1 && !bytes.is_empty() {
        true => read_partitions(&mut bytes, catalog)?,
        false => Partitions::new(),
    };
    Some(ClassicSubscription { topics, owned })
}

/// Returns `None` in the same cases as `decode_subscription`.
pub(super) fn decode_assignment(
    mut bytes: &[u8],
    assignor: &str,
    catalog: &LogCatalog,
) -> Option<Partitions> {
    if bytes.is_empty() {
        return Some(Partitions::new());
    }
    bytes.try_get_i16().ok()?;
    let partitions = read_partitions(&mut bytes, catalog)?;
    skip_user_data(&mut bytes, assignor).map(|()| partitions)
}

pub(super) fn encode_subscription(topics: &[&String]) -> Bytes {
    encode(topics, |name, out| write_name(name, out))
}

pub(super) fn encode_assignment(topics: &[AssignedTopic]) -> Bytes {
    encode(topics, |topic, out| {
        write_name(&topic.name, out);
        out.put_u32(topic.partitions.len() as u32);
        topic.partitions.iter().for_each(|partition| out.put_u32(*partition));
    })
}

/// Writes version 0, which every client reads, with empty user data.
fn encode<T>(topics: &[T], write: impl Fn(&T, &mut Vec<u8>)) -> Bytes {
    let mut out = Vec::new();
    out.put_i16(0);
    out.put_u32(topics.len() as u32);
    topics.iter().for_each(|topic| write(topic, &mut out));
    out.put_i32(0);
    out.into()
}

fn write_name(name: &str, out: &mut Vec<u8>) {
    out.put_u16(name.len() as u16);
    out.put_slice(name.as_bytes());
}

fn read_name<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
    std::str::from_utf8(bytes.split_off(..length)?).ok()
}

/// Leaves out the partitions of missing logs.
fn read_partitions(bytes: &mut &[u8], catalog: &LogCatalog) -> Option<Partitions> {
    let mut partitions = Partitions::new();
    for _ in 0..bytes.try_get_i32().ok()? {
        let name = read_name(bytes)?;
        for _ in 0..bytes.try_get_i32().ok()? {
            partitions.extend(catalog.partition(name, bytes.try_get_u32().ok()?));
        }
    }
    Some(partitions)
}

fn skip_user_data(bytes: &mut &[u8], assignor: &str) -> Option<()> {
    if bytes.is_empty() {
        return Some(());
    }
    let length = usize::try_from(bytes.try_get_i32().ok()?).unwrap_or(0);
    bytes.split_off(..length)?;
    (length == 0 || STANDARD_ASSIGNORS.contains(&assignor)).then_some(())
}
