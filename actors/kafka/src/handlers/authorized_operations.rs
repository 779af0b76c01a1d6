//! Authorized operations: what a client may do with a resource, if it asks for them.

use pyralog_access::Caller;
use pyralog_model::Operation::{self, *};
use pyralog_model::{CLUSTER_NAME, ResourceType};
use pyralog_shen::LogMetadata;

/// Kafka's value for "not requested".
pub(super) const NOT_REQUESTED: i32 = i32::MIN;
/// Kafka's code of the first operation.
const FIRST_CODE: u32 = 2;

pub(super) fn of_cluster(caller: &Caller) -> i32 {
    let operations =
        [Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite];
    bit_set(caller, &operations, ResourceType::Cluster, CLUSTER_NAME)
}

pub(super) fn of_log(caller: &Caller, log: &LogMetadata) -> i32 {
    let operations = [Read, Describe, DescribeConfigs, Write, Create, Delete, Alter, AlterConfigs];
    bit_set(
        caller,
        if log.internal { &operations[..3] } else { &operations },
        ResourceType::Log,
        log.name.as_str(),
    )
}

pub(super) fn of_group(caller: &Caller, name: &str) -> i32 {
    bit_set(caller, &[Read, Delete, Describe], ResourceType::Group, name)
}

pub(super) fn of_share_group(caller: &Caller, name: &str) -> i32 {
    bit_set(
        caller,
        &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Group,
        name,
    )
}

fn bit_set(caller: &Caller, operations: &[Operation], resource: ResourceType, name: &str) -> i32 {
    let allowed = operations.iter().filter(|operation| caller.may(**operation, resource, name));
    allowed.fold(0, |bits, operation| bits | 1 << (FIRST_CODE + *operation as u32))
}

pub(super) fn if_requested(is_requested: bool, operations: impl FnOnce() -> i32) -> i32 {
    if is_requested { operations() } else { NOT_REQUESTED }
}
