//! DescribeClientQuotas and AlterClientQuotas: the bytes per second of users. There are no quotas by client id or
//! address.

use crate::authorization::cluster_error;
use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError, check_change_count};
use crate::kafka_errors::INVALID_REQUEST;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use pyralog_directory::{AccessChange, QuotaKind};

const USER: &str = "user";
/// Kafka's codes of what a filter matches.
const EXACT_NAME: i8 = 0;
const DEFAULT_NAME: i8 = 1;

/// The type of an entity, and its name or `None` for the default.
struct EntityPart<'a>(&'a str, Option<&'a str>);

/// The name of a quota, and its value or `None` to remove it.
struct QuotaOperation<'a>(&'a str, Option<f64>);

struct QuotaEntry<'a> {
    entity: WireArray<'a, EntityPart<'a>>,
    operations: WireArray<'a, QuotaOperation<'a>>,
}

impl<'a> WireElement<'a> for EntityPart<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let part = EntityPart(reader.string()?, reader.nullable_string()?);
        reader.skip_tagged_fields().map(|_| part)
    }
}

impl<'a> WireElement<'a> for QuotaOperation<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let (key, value, is_removed) =
            (reader.string()?, f64::from_bits(reader.i64()? as u64), reader.bool()?);
        reader.skip_tagged_fields().map(|_| QuotaOperation(key, (!is_removed).then_some(value)))
    }
}

impl<'a> WireElement<'a> for QuotaEntry<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let entry = QuotaEntry {
            entity: WireArray::read(reader, version)?,
            operations: WireArray::read(reader, version)?,
        };
        reader.skip_tagged_fields().map(|_| entry)
    }
}

/// A client without a login gets an empty list, because tools ask for quotas when they start.
pub(crate) fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (directory, allowed, mut reader) =
        (context.view().directory(), request.authorize_cluster(), request.reader());
    let is_shown = allowed.is_ok() && !request.caller.is_anonymous();
    let mut quotas = if is_shown { directory.access().quotas() } else { Default::default() };
    let components = reader.count()?;
    for _ in 0..components {
        let (entity, matched, name) = (reader.string()?, reader.i8()?, reader.nullable_string()?);
        reader.skip_tagged_fields()?;
        // A filter has at most one component for each type, and only users have quotas.
        quotas.retain(|user, _| {
            (entity, components) == (USER, 1)
                && match matched {
                    EXACT_NAME => user.is_some() && *user == name,
                    DEFAULT_NAME => user.is_none(),
                    _ => true,
                }
        });
    }
    if reader.bool()? && components == 0 {
        quotas.clear();
    }
    let mut out = WireWriter::new(request.is_flexible(), 128);
    out.i32(0); // throttle time
    ErrorMessages::default().write(allowed, &mut out);
    out.count(quotas.len());
    for (user, rates) in quotas {
        write_entity([EntityPart(USER, user)].into_iter(), &mut out);
        out.count(rates.len());
        for (kind, rate) in rates {
            out.string(kind.as_str());
            out.i64((rate as f64).to_bits() as i64);
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

pub(crate) async fn alter(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut reader = request.reader();
    let entries: WireArray<'_, QuotaEntry<'_>> = WireArray::read(&mut reader, request.version)?;
    let (validate_only, allowed) =
        (reader.bool()?, request.authorize_management().and(check_change_count(entries.len())));
    let (mut out, mut messages) =
        (WireWriter::new(request.is_flexible(), 64 + request.body.len()), ErrorMessages::default());
    out.i32(0); // throttle time
    out.count(entries.len());
    for entry in entries {
        let result = match allowed.clone().and_then(|()| changes_of(&entry)) {
            Ok(changes) if !validate_only => request.change_access(context, &changes).await,
            other => other.map(drop),
        };
        messages.write(result, &mut out);
        write_entity(entry.entity, &mut out);
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// Kafka's further quotas of users. Tools such as Strimzi remove them whenever they set one.
const OTHER_QUOTAS: [&str; 2] = ["request_percentage", "controller_mutation_rate"];

fn changes_of(entry: &QuotaEntry<'_>) -> Result<Vec<AccessChange>, KafkaError> {
    let invalid = |message: &str| (INVALID_REQUEST, message.to_owned());
    let (Some(EntityPart(USER, user)), 1) = (entry.entity.clone().next(), entry.entity.len())
    else {
        return Err(invalid("only users have quotas"));
    };
    let change = |QuotaOperation(key, rate)| {
        let kind = QuotaKind::ALL
            .into_iter()
            .find(|kind| kind.as_str() == key)
            .filter(|_| entry.operations.len() <= QuotaKind::ALL.len() + OTHER_QUOTAS.len());
        let kind = kind
            .ok_or_else(|| invalid("the quotas are producer_byte_rate and consumer_byte_rate"))?;
        let change =
            AccessChange::SetQuota(user.map(str::to_owned), kind, rate.map(|rate| rate as u64));
        change.validate().map_err(cluster_error).map(|()| change)
    };
    let removes_nothing = |QuotaOperation(key, rate): &QuotaOperation<'_>| {
        rate.is_none() && OTHER_QUOTAS.contains(key)
    };
    entry.operations.clone().filter(|it| !removes_nothing(it)).map(change).collect()
}

fn write_entity<'a>(parts: impl ExactSizeIterator<Item = EntityPart<'a>>, out: &mut WireWriter) {
    out.count(parts.len());
    for EntityPart(entity, name) in parts {
        out.string(entity);
        out.nullable_string(name);
        out.end_struct();
    }
}
