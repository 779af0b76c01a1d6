//! DescribeAcls, CreateAcls and DeleteAcls. They neither show nor delete the rules for resources that Kafka lacks.
//! A client without a login gets the answers of a Kafka broker without an authorizer.

use crate::authorization::cluster_error;
use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError, check_change_count};
use crate::kafka_errors::{INVALID_REQUEST, SECURITY_DISABLED};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use pyralog_directory::AccessChange;
use pyralog_model::{AccessRule, Operation, ResourceType};
use std::collections::BTreeMap;

/// Kafka's codes. Those of resource types and operations count from `FIRST_CODE`.
const ANY: i8 = 1;
const FIRST_CODE: i8 = 2;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const RESOURCE_TYPES: [ResourceType; 4] =
    [ResourceType::Log, ResourceType::Group, ResourceType::Cluster, ResourceType::TransactionalId];

/// A rule or a filter in a request. `None` matches everything.
#[derive(Clone, Copy)]
struct Acl<'a> {
    resource: i8,
    name: Option<&'a str>,
    pattern: i8,
    principal: Option<&'a str>,
    host: Option<&'a str>,
    operation: i8,
    permission: i8,
}

impl<'a> WireElement<'a> for Acl<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let acl = Acl {
            resource: reader.i8()?,
            name: reader.nullable_string()?,
            pattern: reader.i8()?,
            principal: reader.nullable_string()?,
            host: reader.nullable_string()?,
            operation: reader.i8()?,
            permission: reader.i8()?,
        };
        reader.skip_tagged_fields()?;
        Ok(acl)
    }
}

impl<'a> Acl<'a> {
    /// `None` if Kafka lacks the type of its resource.
    fn of(rule: &'a AccessRule) -> Option<Acl<'a>> {
        Some(Acl {
            resource: FIRST_CODE + RESOURCE_TYPES.iter().position(|it| *it == rule.resource)? as i8,
            name: Some(&rule.name),
            pattern: if rule.prefix { PREFIXED } else { LITERAL },
            principal: Some(&rule.principal),
            host: Some(&rule.host),
            operation: FIRST_CODE + rule.operation as i8,
            permission: if rule.deny { DENY } else { ALLOW },
        })
    }

    fn to_rule(self) -> Result<AccessRule, KafkaError> {
        let index = |code: i8| usize::try_from(code.checked_sub(FIRST_CODE)?).ok();
        let rule = || {
            Some(AccessRule {
                principal: self.principal?.to_owned(),
                resource: *RESOURCE_TYPES.get(index(self.resource)?)?,
                name: self.name?.to_owned(),
                prefix: [LITERAL, PREFIXED]
                    .contains(&self.pattern)
                    .then_some(self.pattern == PREFIXED)?,
                operation: *Operation::ALL.get(index(self.operation)?)?,
                deny: [DENY, ALLOW]
                    .contains(&self.permission)
                    .then_some(self.permission == DENY)?,
                host: self.host?.to_owned(),
            })
        };
        let message = "a rule needs a topic, group, cluster or transactional id, a literal or prefixed name, one \
                       operation, and allow or deny";
        let rule = rule().ok_or_else(|| (INVALID_REQUEST, message.to_owned()))?;
        rule.validate().map_err(cluster_error).map(|()| rule)
    }

    fn selects(self, rule: &AccessRule) -> bool {
        let Some(acl) = Acl::of(rule) else { return false };
        let code = |wanted: i8, found: i8| wanted == ANY || wanted == found;
        let text = |wanted: Option<&str>, found: Option<&str>| wanted.is_none() || wanted == found;
        let has_name = match (self.pattern, self.name) {
            (MATCH, Some(name)) if rule.prefix => name.starts_with(&rule.name),
            (MATCH, name) => rule.name == "*" || text(name, acl.name),
            (pattern, name) => code(pattern, acl.pattern) && text(name, acl.name),
        };
        has_name
            && code(self.resource, acl.resource)
            && code(self.operation, acl.operation)
            && code(self.permission, acl.permission)
            && text(self.principal, acl.principal)
            && text(self.host, acl.host)
    }

    fn write_resource(self, out: &mut WireWriter) {
        out.i8(self.resource);
        out.nullable_string(self.name);
        out.i8(self.pattern);
    }

    fn write_entry(self, out: &mut WireWriter) {
        out.nullable_string(self.principal);
        out.nullable_string(self.host);
        out.i8(self.operation);
        out.i8(self.permission);
        out.end_struct();
    }
}

fn authorize(request: &KafkaRequest) -> Result<(), KafkaError> {
    match request.authorize_management() {
        Err((_, message)) if request.caller.is_anonymous() => Err((SECURITY_DISABLED, message)),
        checked => checked,
    }
}

pub(crate) fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (filter, allowed) =
        (Acl::read(&mut request.reader(), request.version)?, authorize(request));
    let (directory, mut resources) =
        (context.view().directory(), BTreeMap::<_, Vec<Acl<'_>>>::new());
    for acl in directory
        .access()
        .rules()
        .take_while(|_| allowed.is_ok())
        .filter(|rule| filter.selects(rule))
        .filter_map(Acl::of)
    {
        resources.entry((acl.resource, acl.name, acl.pattern)).or_default().push(acl);
    }
    let mut out = WireWriter::new(request.is_flexible(), 128);
    out.i32(0); // throttle time
    ErrorMessages::default().write(allowed, &mut out);
    out.count(resources.len());
    for acls in resources.into_values() {
        acls[0].write_resource(&mut out);
        out.count(acls.len());
        acls.into_iter().for_each(|acl| acl.write_entry(&mut out));
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// Adds the valid rules.
pub(crate) async fn create(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let acls: WireArray<'_, Acl<'_>> = WireArray::read(&mut request.reader(), request.version)?;
    let allowed = authorize(request).and(check_change_count(acls.len()));
    let mut result = allowed.clone();
    if allowed.is_ok() {
        let changes: Vec<_> =
            acls.clone().filter_map(|acl| acl.to_rule().ok()).map(AccessChange::AddRule).collect();
        result = request.change_access(context, &changes).await;
    }
    let (mut out, mut messages) =
        (WireWriter::new(request.is_flexible(), 64 + request.body.len()), ErrorMessages::default());
    out.i32(0); // throttle time
    out.count(acls.len());
    for acl in acls {
        messages.write(allowed.clone().and_then(|()| acl.to_rule()).and(result.clone()), &mut out);
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// Handles one filter after the other.
pub(crate) async fn delete(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let filters: WireArray<'_, Acl<'_>> = WireArray::read(&mut request.reader(), request.version)?;
    let allowed = authorize(request).and(check_change_count(filters.len()));
    let (mut out, mut messages) =
        (WireWriter::new(request.is_flexible(), 64 + request.body.len()), ErrorMessages::default());
    out.i32(0); // throttle time
    out.count(filters.len());
    for filter in filters {
        let deleted = match allowed.clone() {
            Ok(()) => delete_selected(context, request, filter).await,
            Err(error) => Err(error),
        };
        messages.write(deleted.as_ref().map(drop).map_err(Clone::clone), &mut out);
        let deleted = deleted.unwrap_or_default();
        out.count(deleted.len());
        for acl in deleted.iter().filter_map(Acl::of) {
            messages.write(Ok(()), &mut out);
            acl.write_resource(&mut out);
            acl.write_entry(&mut out);
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn delete_selected(
    context: &KafkaContext,
    request: &KafkaRequest,
    filter: Acl<'_>,
) -> Result<Vec<AccessRule>, KafkaError> {
    let directory = context.view().directory();
    let rules: Vec<_> =
        directory.access().rules().filter(|rule| filter.selects(rule)).cloned().collect();
    let changes: Vec<_> = rules.iter().cloned().map(AccessChange::DeleteRule).collect();
    request.change_access(context, &changes).await.map(|()| rules)
}
