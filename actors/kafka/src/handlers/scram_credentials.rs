//! DescribeUserScramCredentials and AlterUserScramCredentials: the users and their passwords.

use crate::authorization::cluster_error;
use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError, check_change_count, duplicates};
use crate::kafka_errors::{
    DUPLICATE_RESOURCE, RESOURCE_NOT_FOUND, UNACCEPTABLE_CREDENTIAL, UNSUPPORTED_SASL_MECHANISM,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use pyralog_access::verifier_of_salted;
use pyralog_directory::{AccessChange, ScramMechanism};
use std::collections::BTreeSet;
use std::time::Duration;

const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(10);

struct UserName<'a>(&'a str);

/// The removal of a password, or with `password` a new one.
#[derive(Clone, Copy)]
struct CredentialChange<'a> {
    user: &'a str,
    /// Kafka's codes count from 1.
    mechanism: i8,
    /// The iterations, the salt and the salted password.
    password: Option<(i32, &'a [u8], &'a [u8])>,
}

struct Deletion<'a>(CredentialChange<'a>);
struct Upsertion<'a>(CredentialChange<'a>);

impl<'a> WireElement<'a> for UserName<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let name = reader.string()?;
        reader.skip_tagged_fields().map(|_| UserName(name))
    }
}

impl<'a> WireElement<'a> for Deletion<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let change =
            CredentialChange { user: reader.string()?, mechanism: reader.i8()?, password: None };
        reader.skip_tagged_fields().map(|_| Deletion(change))
    }
}

impl<'a> WireElement<'a> for Upsertion<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let (user, mechanism, iterations) = (reader.string()?, reader.i8()?, reader.i32()?);
        let (salt, salted) = (
            reader.nullable_bytes()?.unwrap_or_default(),
            reader.nullable_bytes()?.unwrap_or_default(),
        );
        let change =
            CredentialChange { user, mechanism, password: Some((iterations, salt, salted)) };
        reader.skip_tagged_fields().map(|_| Upsertion(change))
    }
}

pub(crate) fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let named: Option<WireArray<'_, UserName<'_>>> =
        WireArray::read_nullable(&mut request.reader(), request.version)?;
    let (directory, allowed) = (context.view().directory(), request.authorize_management());
    let users = directory.access().users();
    let names: BTreeSet<&str> = match named.filter(|named| named.len() > 0) {
        _ if allowed.is_err() => BTreeSet::new(),
        Some(named) => named.map(|UserName(name)| name).collect(),
        None => users.keys().map(String::as_str).collect(),
    };
    let (mut out, mut messages) =
        (WireWriter::new(request.is_flexible(), 128), ErrorMessages::default());
    out.i32(0); // throttle time
    messages.write(allowed, &mut out);
    out.count(names.len());
    for name in names {
        let user = users.get(name);
        out.string(name);
        messages.write(
            user.map(drop).ok_or_else(|| (RESOURCE_NOT_FOUND, "no user has this name".to_owned())),
            &mut out,
        );
        out.count(user.map_or(0, |user| user.mechanisms().count()));
        for (mechanism, verifier) in user.iter().flat_map(|user| user.mechanisms()) {
            out.i8(mechanism as i8 + 1);
            out.i32(verifier.iterations as i32);
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// Alters one user after the other. Each is altered completely or not at all.
pub(crate) async fn alter(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut reader = request.reader();
    let deletions: WireArray<'_, Deletion<'_>> = WireArray::read(&mut reader, request.version)?;
    let upsertions: WireArray<'_, Upsertion<'_>> = WireArray::read(&mut reader, request.version)?;
    check_change_count(deletions.len() + upsertions.len())
        .or(Err(MalformedMessage("more than 10,000 passwords")))?;
    let mut changes = Vec::with_capacity(deletions.len() + upsertions.len());
    changes.extend(deletions.map(|it| it.0));
    changes.extend(upsertions.map(|it| it.0));
    changes.sort_unstable_by_key(|change| change.user);
    let users: Vec<_> = changes.chunk_by(|a, b| a.user == b.user).collect();
    let (mut out, mut messages) =
        (WireWriter::new(request.is_flexible(), 64), ErrorMessages::default());
    let allowed = request.authorize_management();
    out.i32(0); // throttle time
    out.count(users.len());
    for changes in users {
        let result = if allowed.is_ok() {
            alter_user(context, request, changes).await
        } else {
            allowed.clone()
        };
        out.string(changes[0].user);
        messages.write(result, &mut out);
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn alter_user(
    context: &KafkaContext,
    request: &KafkaRequest,
    changes: &[CredentialChange<'_>],
) -> Result<(), KafkaError> {
    if !duplicates(changes.iter().map(|change| change.mechanism)).is_empty() {
        return Err((DUPLICATE_RESOURCE, "the request changes one password twice".to_owned()));
    }
    let changes = changes
        .iter()
        .map(|change| access_change(context, change))
        .collect::<Result<Vec<_>, _>>()?;
    // Operators send the same passwords at each reconciliation. That must end no connection and no token.
    let are_stored = || changes.iter().all(|change| is_stored(context, change));
    if are_stored() {
        context
            .view()
            .wait_for_current_directory(DIRECTORY_TIMEOUT)
            .await
            .map_err(cluster_error)?;
        if are_stored() {
            return Ok(());
        }
    }
    request.change_access(context, &changes).await
}

fn is_stored(context: &KafkaContext, change: &AccessChange) -> bool {
    let AccessChange::SetVerifier(user, mechanism, verifier) = change else { return false };
    context.access.state().users().get(user).and_then(|it| it.verifiers.get(mechanism))
        == verifier.as_ref()
}

fn access_change(
    context: &KafkaContext,
    change: &CredentialChange<'_>,
) -> Result<AccessChange, KafkaError> {
    let mechanism = ScramMechanism::ALL.into_iter().find(|it| *it as i8 + 1 == change.mechanism);
    let mechanism = mechanism
        .ok_or_else(|| (UNSUPPORTED_SASL_MECHANISM, "the mechanism is unknown".to_owned()))?;
    let directory = context.view().directory();
    let verifier = match change.password {
        Some((iterations, salt, salted)) if salted.len() == mechanism.key_bytes() => {
            Some(verifier_of_salted(mechanism, salted, salt, iterations.max(0) as u32))
        }
        Some(_) => {
            return Err((
                UNACCEPTABLE_CREDENTIAL,
                "the salted password has the wrong length".to_owned(),
            ));
        }
        None if directory
            .access()
            .users()
            .get(change.user)
            .is_some_and(|it| it.verifiers.contains_key(&mechanism)) =>
        {
            None
        }
        None => {
            return Err((
                RESOURCE_NOT_FOUND,
                "the user has no password for this mechanism".to_owned(),
            ));
        }
    };
    let change = AccessChange::SetVerifier(change.user.to_owned(), mechanism, verifier);
    change.validate().map_err(|error| (UNACCEPTABLE_CREDENTIAL, error.message)).map(|()| change)
}
