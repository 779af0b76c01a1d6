//! DescribeConfigs and DescribeAcls.

use super::{Parsed, ResponseBody, SourceRequest, check_with};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeConfigsRequest};
use pyralog_model::ApiError;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const TOPIC: i8 = 2;
/// In a filter for ACLs.
const ANY: i8 = 1;

/// Asks for settings that apply to these topics, also those that are defaults of their brokers.
pub(crate) struct AskSettings<'a> {
    pub(crate) topics: &'a [&'a str],
    pub(crate) keys: &'static [&'static str],
}

impl SourceRequest for AskSettings<'_> {
    type Message = DescribeConfigsRequest;
    type Answer = BTreeMap<String, Result<BTreeMap<String, String>, ApiError>>;

    fn versions(&self) -> RangeInclusive<i16> {
        1..=2
    }

    fn message(&self, _: i16) -> DescribeConfigsRequest {
        let resource = |topic: &&str| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC)
                .with_resource_name((*topic).to_owned().into())
                .with_configuration_keys(Some(self.keys.iter().map(|key| (*key).into()).collect()))
        };
        DescribeConfigsRequest::default().with_resources(self.topics.iter().map(resource).collect())
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        let mut topics = BTreeMap::new();
        body.skip_from(0, 4)?; // throttle time
        body.each(|body| {
            let checked = check_with(body.reader.i16()?, &body.text()?);
            let (_type, topic, mut settings) =
                (body.reader.i8()?, body.topic_name()?, BTreeMap::new());
            body.each(|body| {
                let (key, value) = (body.reader.string()?, body.reader.nullable_string()?);
                settings.extend(
                    value
                        .filter(|_| self.keys.contains(&key))
                        .map(|it| (key.to_owned(), it.to_owned())),
                );
                body.skip_from(0, 3)?; // read-only, source, sensitive
                body.each(|synonym| synonym.text().and(synonym.text()).and(synonym.skip_from(0, 1)))
            })?;
            topics.insert(topic, checked.map(|()| settings));
            Ok(())
        })?;
        Ok(topics)
    }
}

pub(crate) struct AskAcls;

/// An ACL, with Kafka's numbers.
#[derive(Debug, Clone)]
pub(crate) struct SourceAcl {
    pub(crate) resource: i8,
    pub(crate) name: String,
    pub(crate) pattern: i8,
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: i8,
    pub(crate) permission: i8,
}

impl SourceRequest for AskAcls {
    type Message = DescribeAclsRequest;
    type Answer = Result<Vec<SourceAcl>, ApiError>;

    fn versions(&self) -> RangeInclusive<i16> {
        1..=1
    }

    fn message(&self, _: i16) -> DescribeAclsRequest {
        DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY)
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        body.skip_from(0, 4)?; // throttle time
        let (checked, mut acls) = (check_with(body.reader.i16()?, &body.text()?), Vec::new());
        body.each(|body| {
            let (resource, name, pattern) =
                (body.reader.i8()?, body.topic_name()?, body.reader.i8()?);
            body.each(|body| {
                let (principal, host) = (body.text()?, body.text()?);
                let (operation, permission) = (body.reader.i8()?, body.reader.i8()?);
                acls.push(SourceAcl {
                    resource,
                    name: name.clone(),
                    pattern,
                    principal,
                    host,
                    operation,
                    permission,
                });
                Ok(())
            })
        })?;
        Ok(checked.map(|()| acls))
    }
}
