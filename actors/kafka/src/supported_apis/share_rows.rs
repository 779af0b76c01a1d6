//! The rows of share groups.

use super::{ApiHandler, DECODED_BY_HANDLER, SupportedApi};
use crate::authorization::ApiPermission::Group;
use crate::handlers::shares;
use crate::request_validation::schemas::{self, groups};
use futures::FutureExt;
use kafka_protocol::messages::ApiKey;
use pyralog_model::Operation::{Delete, Describe, Read};

pub(super) const HEARTBEAT: SupportedApi = SupportedApi {
    key: ApiKey::ShareGroupHeartbeat,
    permission: Group(Read),
    min_version: 1,
    max_version: 1,
    first_flexible_version: 0,
    schema: schemas::shares::HEARTBEAT,
    handler: ApiHandler::Other(|context, addresses, request| {
        shares::heartbeat::handle(context, addresses, request).boxed()
    }),
    decode: DECODED_BY_HANDLER,
};

pub(super) const DESCRIBE: SupportedApi = SupportedApi {
    key: ApiKey::ShareGroupDescribe,
    permission: Group(Describe),
    min_version: 1,
    max_version: 1,
    first_flexible_version: 0,
    schema: groups::CONSUMER_GROUP_DESCRIBE,
    handler: ApiHandler::Other(|context, _, request| {
        shares::admin::describe(context, request).boxed()
    }),
    decode: DECODED_BY_HANDLER,
};

pub(super) const FETCH: SupportedApi = SupportedApi {
    key: ApiKey::ShareFetch,
    permission: Group(Read),
    min_version: 1,
    max_version: 2,
    first_flexible_version: 0,
    schema: schemas::shares::FETCH,
    handler: ApiHandler::Share,
    decode: |request| Ok(shares::request::ShareRequest::read(request).map(drop)?),
};

pub(super) const ACKNOWLEDGE: SupportedApi = SupportedApi {
    key: ApiKey::ShareAcknowledge,
    permission: Group(Read),
    min_version: 1,
    max_version: 2,
    first_flexible_version: 0,
    schema: schemas::shares::ACKNOWLEDGE,
    handler: ApiHandler::Share,
    decode: |request| Ok(shares::request::ShareRequest::read(request).map(drop)?),
};

pub(super) const DESCRIBE_OFFSETS: SupportedApi = SupportedApi {
    key: ApiKey::DescribeShareGroupOffsets,
    permission: Group(Describe),
    min_version: 0,
    max_version: 1,
    first_flexible_version: 0,
    schema: schemas::shares::DESCRIBE_OFFSETS,
    handler: ApiHandler::Other(|context, _, request| {
        shares::offsets::describe(context, request).boxed()
    }),
    decode: DECODED_BY_HANDLER,
};

pub(super) const ALTER_OFFSETS: SupportedApi = SupportedApi {
    key: ApiKey::AlterShareGroupOffsets,
    permission: Group(Read),
    min_version: 0,
    max_version: 0,
    first_flexible_version: 0,
    schema: schemas::shares::ALTER_OFFSETS,
    handler: ApiHandler::Other(|context, _, request| {
        shares::offsets::alter(context, request).boxed()
    }),
    decode: DECODED_BY_HANDLER,
};

pub(super) const DELETE_OFFSETS: SupportedApi = SupportedApi {
    key: ApiKey::DeleteShareGroupOffsets,
    permission: Group(Delete),
    min_version: 0,
    max_version: 0,
    first_flexible_version: 0,
    schema: schemas::shares::DELETE_OFFSETS,
    handler: ApiHandler::Other(|context, _, request| {
        shares::offsets::delete(context, request).boxed()
    }),
    decode: DECODED_BY_HANDLER,
};
