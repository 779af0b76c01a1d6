//! The rules that say who may do what. They follow Kafka's access control lists.

use crate::log_settings::OTHER_SOURCES;
use crate::{ApiError, ErrorCode, LogName};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;

/// The user who holds the cookie. No rule limits it.
pub const ADMIN: &str = "admin";
/// The user of a client without a login.
pub const ANONYMOUS: &str = "ANONYMOUS";
/// The name of the only resource of the type `Cluster`, as in Kafka.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The log with the messages of all durable actors that have caused a fault.
pub const ACTORS_DEAD_LOG: &str = "actors.dead";
/// The lease of the Pyramid that plans repairs and moves.
pub const MAINTENANCE_LEASE: &str = "pyralog.maintenance";
/// The lease under which a Pyramid changes settings or rules below feature level 8.
pub const CHANGES_LEASE: &str = "pyralog.changes";

/// What a caller does with a resource. The order is stored, and is that of Kafka's codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    /// In a rule: every operation.
    All,
    /// Reads records, states or sources; takes part in a group.
    Read,
    /// Appends records, sends messages, takes values or leases.
    Write,
    /// Creates the resource.
    Create,
    /// Deletes the resource or its records.
    Delete,
    /// Changes partitions, schemas, programs, nodes, users or rules.
    Alter,
    /// Sees that the resource exists, and its status.
    Describe,
    /// Kafka's brokers need it among themselves. It allows nothing here.
    ClusterAction,
    /// Reads settings.
    DescribeConfigs,
    /// Changes settings.
    AlterConfigs,
    /// On the cluster: gets a producer id.
    IdempotentWrite,
}

/// The type of a resource. The order is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResourceType {
    /// A log, which Kafka calls a topic.
    Log,
    /// A consumer group.
    Group,
    /// The cluster itself.
    Cluster,
    /// Kafka's transactional id.
    TransactionalId,
    /// A named actor, or a keyed or durable one as `KIND/KEY`.
    Actor,
    /// A Batuta program.
    Program,
    /// A counter.
    Counter,
    /// A lease.
    Lease,
    /// The host of an outside HTTP service.
    Service,
    /// A subject of the schema registry.
    Subject,
}

/// Allows or denies an operation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessRule {
    /// `User:NAME`, `Program:NAME`, or `User:*` for all users.
    pub principal: String,
    /// The type of the resources.
    pub resource: ResourceType,
    /// Their name, or `*` for all.
    pub name: String,
    /// True if `name` is only the beginning of their names.
    #[serde(default)]
    pub prefix: bool,
    /// The operation.
    pub operation: Operation,
    /// True if the rule denies. A denial overrides all other rules.
    #[serde(default)]
    pub deny: bool,
    /// The IP address of the client, or `*` for all.
    #[serde(default = "any_host")]
    pub host: String,
}

fn any_host() -> String {
    "*".to_owned()
}

impl Operation {
    /// All operations, in their order.
    pub const ALL: [Operation; 11] = {
        use Operation::*;
        [
            All,
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ]
    };

    /// The name on the command line and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Operation::All => "all",
            Operation::Read => "read",
            Operation::Write => "write",
            Operation::Create => "create",
            Operation::Delete => "delete",
            Operation::Alter => "alter",
            Operation::Describe => "describe",
            Operation::ClusterAction => "cluster-action",
            Operation::DescribeConfigs => "describe-configs",
            Operation::AlterConfigs => "alter-configs",
            Operation::IdempotentWrite => "idempotent-write",
        }
    }

    /// True if a rule that allows this operation also allows `other`.
    fn implies(self, other: Operation) -> bool {
        use Operation::*;
        matches!(
            (self, other),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
    }
}

impl ResourceType {
    /// The name on the command line and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            ResourceType::Log => "log",
            ResourceType::Group => "group",
            ResourceType::Cluster => "cluster",
            ResourceType::TransactionalId => "transactional-id",
            ResourceType::Actor => "actor",
            ResourceType::Program => "program",
            ResourceType::Counter => "counter",
            ResourceType::Lease => "lease",
            ResourceType::Service => "service",
            ResourceType::Subject => "subject",
        }
    }
}

impl AccessRule {
    /// The longest name of a resource in a rule.
    pub const NAME_BYTES_MAX: usize = 512;
    /// The longest name in a principal.
    pub const PRINCIPAL_BYTES_MAX: usize = 260;

    /// Checks that the rule can have an effect.
    ///
    /// # Errors
    /// `request-invalid`.
    pub fn validate(&self) -> Result<(), ApiError> {
        let fits = |text: &str, bytes_max| {
            (1..=bytes_max).contains(&text.len()) && !text.contains(char::is_control)
        };
        let (kind, who) = self.principal.split_once(':').unwrap_or_default();
        let problem =
            if !matches!(kind, "User" | "Program") || !fits(who, Self::PRINCIPAL_BYTES_MAX) {
                "a principal is User:NAME or Program:NAME, with a name of 1 to 260 bytes"
            } else if who.contains('*') && self.principal != "User:*" {
                "the only principal with '*' is User:*"
            } else if self.deny && kind == "User" && [ADMIN, ANONYMOUS].contains(&who) {
                "no rule limits admin or ANONYMOUS"
            } else if !fits(&self.name, Self::NAME_BYTES_MAX) {
                "the name of a resource has 1 to 512 bytes, and no control characters"
            } else if self.resource == ResourceType::Cluster
                && (self.prefix || ![CLUSTER_NAME, "*"].contains(&&*self.name))
            {
                "the name of the cluster is kafka-cluster"
            } else if self.host != "*" && self.host.parse::<IpAddr>().is_err() {
                "a host is one IP address, or '*'"
            } else {
                return Ok(());
            };
        Err(ApiError::new(ErrorCode::RequestInvalid, format!("the rule is invalid: {problem}")))
    }

    /// True if the rule is about this operation of a client. Programs have no address.
    pub fn covers(&self, operation: Operation, address: Option<IpAddr>) -> bool {
        let is_host = |address: IpAddr| {
            self.host.parse::<IpAddr>().is_ok_and(|it| it.to_canonical() == address.to_canonical())
        };
        let is_operation = [Operation::All, operation].contains(&self.operation)
            || (!self.deny && self.operation.implies(operation));
        is_operation && (self.host == "*" || address.is_some_and(is_host))
    }

    /// True if the rule is about this resource. Only its exact name allows a log that holds the data of all
    /// users, or a lease that the cluster needs.
    pub fn matches(&self, resource: ResourceType, name: &str) -> bool {
        let is_internal = || match resource {
            ResourceType::Log => {
                [ACTORS_DEAD_LOG, OTHER_SOURCES].contains(&name)
                    || name.parse::<LogName>().is_ok_and(|it| it.is_internal())
            }
            _ => {
                resource == ResourceType::Lease
                    && [MAINTENANCE_LEASE, CHANGES_LEASE].contains(&name)
            }
        };
        let fits_pattern =
            if self.prefix { name.starts_with(&self.name) } else { self.name == "*" };
        self.resource == resource
            && ((!self.prefix && self.name == name)
                || (fits_pattern && (self.deny || !is_internal())))
    }
}

impl fmt::Display for AccessRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AccessRule { principal, resource, name, prefix, operation, deny, host } = self;
        let verb = if *deny { "may not" } else { "may" };
        write!(f, "{principal} {verb} {} {}", operation.as_str(), resource.as_str())?;
        if *resource != ResourceType::Cluster {
            write!(f, " {name}{}", if *prefix { "*" } else { "" })?;
        }
        if host == "*" { Ok(()) } else { write!(f, " from {host}") }
    }
}
