//! The principal of a request, and the only place that asks the rules.

mod changes;
mod stored;

pub use stored::StoredCaller;

use crate::access::lock;
use crate::audit::{AuditEvent, AuditOutcome};
use crate::proof::LoginProof;
use crate::{Access, ClientInfo};
use pyralog_directory::{AccessQuestion, Directory, FeatureLevel, QuotaKind};
use pyralog_model::{
    ADMIN, ANONYMOUS, ApiError, CLUSTER_NAME, ErrorCode, Operation, ResourceType, SCHEMAS_LOG,
};
use pyralog_trust::LoginToken;
use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A caller remembers what it was allowed for this many names.
const GRANTS_MAX: usize = 4_096;
/// After this time, a use of a right is offered to the audit log again.
const GRANT_AUDIT_MS: i64 = 5 * 60 * 1_000;
/// How often an open stream looks whether its rights have ended.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Bytes that return to a quota if their request ends while it waits.
struct UnusedBytes<'a> {
    caller: &'a Caller,
    kind: QuotaKind,
    bytes: usize,
}

impl UnusedBytes<'_> {
    async fn use_after(&mut self, wait: Duration) {
        tokio::time::sleep(wait).await;
        self.bytes = 0;
    }
}

impl Drop for UnusedBytes<'_> {
    fn drop(&mut self) {
        if let Some((Access(access), user, _)) = self.caller.quota(self.kind) {
            access.quotas.refund(user, self.kind, self.bytes);
        }
    }
}

/// On whose behalf a request runs. Clones are the same caller. The default may do nothing.
#[derive(Clone, Default)]
pub struct Caller(CallerKind);

#[derive(Clone, Default)]
enum CallerKind {
    #[default]
    Nobody,
    /// The node itself, another node, or Rust code that embeds it.
    Node,
    Principal(Arc<Principal>),
}

struct Principal {
    access: Access,
    /// `User:NAME` or `Program:NAME`.
    name: String,
    proof: LoginProof,
    address: Option<IpAddr>,
    protocol: &'static str,
    grants: Mutex<Grants>,
}

/// What the rules have allowed to a caller.
#[derive(Default)]
struct Grants {
    /// The last command of the directory at their last check. The sources of logs count as well as the rules.
    revision: u64,
    /// Each grant has the time of its last audit event.
    by_name: HashMap<Box<str>, Vec<(Operation, ResourceType, i64)>>,
    /// The first of these rights that a later revision has taken away.
    revoked: Option<ApiError>,
}

impl Access {
    /// The caller of the code of a program.
    pub fn program(&self, name: &str) -> Caller {
        self.caller(format!("Program:{name}"), LoginProof::default(), None)
    }

    pub(crate) fn caller(
        &self,
        name: String,
        proof: LoginProof,
        client: Option<&ClientInfo>,
    ) -> Caller {
        let (address, protocol) =
            (client.map(|it| it.address), client.map_or("program", |it| it.protocol));
        let (access, grants) = (self.clone(), Mutex::default());
        Caller(CallerKind::Principal(Arc::new(Principal {
            access,
            name,
            proof,
            address,
            protocol,
            grants,
        })))
    }
}

impl Caller {
    /// The node itself. It may do everything, and is not audited.
    pub fn node() -> Caller {
        Caller(CallerKind::Node)
    }

    /// `User:NAME` or `Program:NAME`. It is empty for the node.
    pub fn principal(&self) -> &str {
        if let CallerKind::Principal(principal) = &self.0 { &principal.name } else { "" }
    }

    /// The subject of its certificate.
    fn subject(&self) -> Option<&str> {
        let CallerKind::Principal(principal) = &self.0 else { return None };
        principal.proof.subject.as_ref()?.strip_prefix("User:")
    }

    /// True if the same names select the rules of both callers.
    pub fn is_same_user(&self, other: &Caller) -> bool {
        (self.principal(), self.subject()) == (other.principal(), other.subject())
    }

    /// True for a client without a login.
    pub fn is_anonymous(&self) -> bool {
        self.principal().strip_prefix("User:") == Some(ANONYMOUS)
    }

    /// The name of a user whom rules and quotas limit.
    pub fn limited_user(&self) -> Option<&str> {
        self.principal().strip_prefix("User:").filter(|user| ![ADMIN, ANONYMOUS].contains(user))
    }

    /// True if the caller can lose its rights while it waits.
    pub fn can_lose_rights(&self) -> bool {
        self.limited_user().is_some() || self.time_left().is_some()
    }

    /// The time until the login ends, if it has an end.
    pub fn time_left(&self) -> Option<Duration> {
        let CallerKind::Principal(principal) = &self.0 else { return None };
        Some(Duration::from_millis(
            principal.proof.expires_ms?.saturating_sub(principal.access.now_ms()).max(0) as u64,
        ))
    }

    /// Runs `check` unless the answer needs no rule.
    fn ask(
        &self,
        check: impl FnOnce(&Principal, &Directory) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        match &self.0 {
            CallerKind::Nobody => {
                Err(ApiError::new(ErrorCode::Unauthenticated, "the request has no login"))
            }
            CallerKind::Node => Ok(()),
            CallerKind::Principal(principal) => {
                let directory = principal.access.directory();
                principal.check_login(&directory)?;
                check(principal, &directory)
            }
        }
    }

    /// Fails after the end or the revocation of the login's token or certificate, and after a change of its password.
    ///
    /// # Errors
    /// `unauthenticated`.
    pub fn check_login(&self) -> Result<(), ApiError> {
        self.ask(|_, _| Ok(()))
    }

    /// Checks a right, and tells the audit log.
    ///
    /// # Errors
    /// `forbidden` names the command that would allow it; as `check_login`.
    pub fn check(
        &self,
        operation: Operation,
        resource: ResourceType,
        name: &str,
    ) -> Result<(), ApiError> {
        self.ask(|principal, directory| principal.check(directory, operation, resource, name))
    }

    /// As `check`, for the cluster.
    ///
    /// # Errors
    /// As `check`.
    pub fn check_cluster(&self, operation: Operation) -> Result<(), ApiError> {
        self.check(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Checks that the caller may create this log, or all logs.
    ///
    /// # Errors
    /// As `check`.
    pub fn check_log_creation(&self, name: &str) -> Result<(), ApiError> {
        if self.may(Operation::Create, ResourceType::Log, name)
            || !self.may(Operation::Create, ResourceType::Cluster, CLUSTER_NAME)
        {
            return self.check(Operation::Create, ResourceType::Log, name);
        }
        self.record(Operation::Create.as_str(), &format!("log {name}"));
        Ok(())
    }

    /// Checks that the caller has a right for some resource of a type.
    ///
    /// # Errors
    /// As `check`.
    pub fn check_any(&self, operation: Operation, resource: ResourceType) -> Result<(), ApiError> {
        self.ask(|principal, directory| {
            if !principal.is_limited()
                || directory.access().authorize_any(principal.question(operation, resource))
            {
                return Ok(());
            }
            principal.audit(
                operation.as_str(),
                &format!("any {}", resource.as_str()),
                AuditOutcome::Denied,
            );
            let (operation, resource) = (operation.as_str(), resource.as_str());
            let message = format!(
                "{} may not {operation} any {resource}; `pyralog grant` adds a rule",
                principal.name
            );
            Err(ApiError::new(ErrorCode::Forbidden, message))
        })
    }

    /// Checks the right to see or change users, rules and quotas. A client without a login never has it.
    ///
    /// # Errors
    /// As `check`.
    pub fn check_management(&self, operation: Operation) -> Result<(), ApiError> {
        if self.is_anonymous() {
            let message =
                "users, rules and quotas need a login; use `pyralog login URL --cookie-file FILE`";
            return Err(ApiError::new(ErrorCode::Unauthenticated, message));
        }
        self.check_cluster(operation)
    }

    /// Like `check`, but without the audit log. For lists, which leave out what the caller may not see.
    pub fn may(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        match &self.0 {
            CallerKind::Principal(principal) => {
                let directory = principal.access.directory();
                principal.check_login(&directory).is_ok()
                    && (!principal.is_limited()
                        || principal.missing_right(&directory, operation, resource, name).is_none())
            }
            other => matches!(other, CallerKind::Node),
        }
    }

    /// As `check`, for an actor.
    ///
    /// # Errors
    /// As `check`.
    pub fn check_actor(&self, operation: Operation, name: &str) -> Result<(), ApiError> {
        match log_of_partition(name) {
            Some(log) => self.check(Operation::Describe, ResourceType::Log, log),
            None => self.check(operation, ResourceType::Actor, name),
        }
    }

    /// True if the caller may read the schemas of a subject, from the registry or from its log.
    pub fn may_read_schemas(&self, subject: &str) -> bool {
        self.may(Operation::Read, ResourceType::Subject, subject)
            || self.may(Operation::Read, ResourceType::Log, SCHEMAS_LOG)
    }

    /// True if lists may show this actor.
    pub fn may_see_actor(&self, name: &str) -> bool {
        match log_of_partition(name) {
            Some(log) => self.may_see(ResourceType::Log, log),
            None => self.may_see(ResourceType::Actor, name),
        }
    }

    /// True if lists may show this resource.
    pub fn may_see(&self, resource: ResourceType, name: &str) -> bool {
        self.may(Operation::Describe, resource, name)
    }

    /// True if lists may show a trigger. It shows facts of its log, so the caller or the program must see that
    /// log. A subscription has no program.
    pub fn may_see_trigger(&self, program: &str, log: &str) -> bool {
        let sees_log = |caller: &Caller| caller.may_see(ResourceType::Log, log);
        match &self.0 {
            CallerKind::Principal(principal) if !program.is_empty() => {
                self.may_see(ResourceType::Program, program)
                    && (sees_log(self) || sees_log(&principal.access.program(program)))
            }
            _ => sees_log(self),
        }
    }

    /// Replaces the text of a fault, unless the caller may read it. It can quote records. `log` counts only for a
    /// subscription, which has no program.
    pub fn hide_fault(&self, program: &str, log: &str, fault: &mut Option<String>) {
        let Some(text) = fault else { return };
        let (resource, name) = if program.is_empty() {
            (ResourceType::Log, log)
        } else {
            (ResourceType::Program, program)
        };
        let may_alter = !program.is_empty() && self.may(Operation::Alter, resource, name);
        if !may_alter && !self.may(Operation::Read, resource, name) {
            *text = format!("this text needs the right to read {} '{name}'", resource.as_str());
        }
    }

    /// Checks again every right that this caller has used.
    ///
    /// # Errors
    /// As `check`.
    pub fn check_again(&self) -> Result<(), ApiError> {
        self.ask(|principal, directory| {
            principal.grants(directory).revoked.clone().map_or(Ok(()), Err)
        })
    }

    /// Returns when `check_again` fails.
    pub async fn wait_until_revoked(&self) -> ApiError {
        loop {
            if let Err(error) = self.check_again() {
                return error;
            }
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
    }

    /// Writes an allowed change to the audit log.
    pub fn record(&self, operation: &str, resource: &str) {
        if let CallerKind::Principal(principal) = &self.0 {
            principal.audit(operation, resource, AuditOutcome::Allowed);
        }
    }

    /// Writes a refusal that no single rule has decided to the audit log.
    pub fn record_denial(&self, operation: &str, resource: &str) {
        if let CallerKind::Principal(principal) = &self.0 {
            principal.audit(operation, resource, AuditOutcome::Denied);
        }
    }

    /// Counts bytes against the user's quota on this node. Returns how long the user must wait now.
    pub fn charge(&self, kind: QuotaKind, bytes: usize) -> Duration {
        self.quota(kind).map_or(Duration::ZERO, |(Access(access), user, rate)| {
            access.quotas.charge(user, kind, rate, bytes, access.clock.monotonic())
        })
    }

    /// Charges bytes and waits. Dropping the future returns them to the quota.
    pub async fn pay(&self, kind: QuotaKind, bytes: usize) {
        let wait = self.charge(kind, bytes);
        if !wait.is_zero() {
            let mut unused = UnusedBytes { caller: self, kind, bytes };
            unused.use_after(wait).await;
        }
    }

    /// Like `charge`, for produced bytes that are stored before the wait.
    pub fn charge_on_credit(&self, bytes: usize) -> Duration {
        self.quota(QuotaKind::Produce).map_or(Duration::ZERO, |(Access(access), user, rate)| {
            access.quotas.charge_on_credit(user, rate, bytes, access.clock.monotonic())
        })
    }

    /// True if the user may store bytes before the wait. With a wait above `debt_max`, it gets half of its rate.
    pub fn has_credit(&self, debt_max: Duration) -> bool {
        self.quota(QuotaKind::Produce).is_none_or(|(Access(access), user, rate)| {
            access.quotas.has_credit(user, rate, debt_max, access.clock.monotonic())
        })
    }

    /// The bytes per second of the user on this node, if they are limited.
    pub fn rate(&self, kind: QuotaKind) -> Option<u64> {
        self.quota(kind).map(|(.., rate)| rate)
    }

    /// The node, the name of the account, and its rate.
    fn quota(&self, kind: QuotaKind) -> Option<(&Access, &str, u64)> {
        let (CallerKind::Principal(principal), Some(user)) = (&self.0, self.limited_user()) else {
            return None;
        };
        let state = principal.access.state();
        let user = self.subject().filter(|it| state.has_own_quota(it, kind)).unwrap_or(user);
        Some((&principal.access, user, state.quota(user, kind)?))
    }

    /// A token for this user, and what it says. It ends no later than this login.
    ///
    /// # Errors
    /// `unauthenticated` without a login.
    pub fn issue_token(&self, lifetime: Duration) -> Result<(String, LoginToken), ApiError> {
        self.check_login()?;
        let user = self.principal().strip_prefix("User:").filter(|user| *user != ANONYMOUS);
        let (CallerKind::Principal(principal), Some(user)) = (&self.0, user) else {
            return Err(ApiError::new(
                ErrorCode::Unauthenticated,
                "a token needs a login with a password, a token or a certificate",
            ));
        };
        let wanted_ms = principal
            .access
            .now_ms()
            .saturating_add(lifetime.as_millis().try_into().unwrap_or(i64::MAX));
        let expires_ms = wanted_ms.min(principal.proof.expires_ms.unwrap_or(i64::MAX));
        let subject = self
            .subject()
            .filter(|it| principal.access.is_subject_in_tokens(it))
            .map(str::to_owned);
        let token = LoginToken {
            user: user.to_owned(),
            subject,
            generation: match principal.access.supports(FeatureLevel::REVOCATIONS) {
                true => principal.access.generation_in_tokens(principal.proof.generation),
                false => principal.proof.generation,
            },
            expires_ms,
            ids: principal.proof.ids_of_next_token(&principal.access)?,
        };
        self.record("create", "token");
        if let Some(id) = token.ids.last() {
            self.record("issue", &format!("token {id:016x}"));
        }
        Ok((token.sign(&principal.access.cookie()), token))
    }

    pub(crate) fn record_login(&self) {
        if let CallerKind::Principal(principal) = &self.0 {
            principal.access.audit_hourly(principal.event("login", "", AuditOutcome::Allowed));
        }
    }
}

impl Principal {
    /// A program is limited only on a secure node, so that it keeps running while its rules are written.
    fn is_limited(&self) -> bool {
        match self.name.strip_prefix("User:") {
            Some(user) => user != ADMIN && user != ANONYMOUS,
            None => self.access.is_secure(),
        }
    }

    fn check_login(&self, directory: &Directory) -> Result<(), ApiError> {
        if self.name.strip_prefix("User:") == Some(ANONYMOUS) && !self.proof.is_stored {
            return self.access.check_accepts_anonymous();
        }
        let ended = self.proof.end(&self.access, directory.access(), &self.name);
        let Some(cause) = ended else { return Ok(()) };
        Err(ApiError::new(ErrorCode::Unauthenticated, format!("{cause}; log in again")))
    }

    fn question(&self, operation: Operation, resource: ResourceType) -> AccessQuestion<'_> {
        AccessQuestion {
            principal: &self.name,
            subject: self.proof.subject.as_deref(),
            address: self.address,
            operation,
            resource,
        }
    }

    /// The name for which the rules refuse the operation: `name` itself, or a source of the log that is read.
    /// A program needs no rule to see itself, and to call its own functions.
    fn missing_right<'a>(
        &self,
        directory: &'a Directory,
        operation: Operation,
        resource: ResourceType,
        name: &'a str,
    ) -> Option<&'a str> {
        let is_own =
            resource == ResourceType::Program && self.name.strip_prefix("Program:") == Some(name);
        if is_own && matches!(operation, Operation::Write | Operation::Describe) {
            return None;
        }
        let question = self.question(operation, resource);
        let is_refused = |name: &&str| !directory.access().authorize(question, name);
        if is_refused(&name) {
            Some(name)
        } else if (operation, resource) == (Operation::Read, ResourceType::Log) {
            directory.sources_of(name).into_iter().find(is_refused)
        } else {
            None
        }
    }

    fn check(
        &self,
        directory: &Directory,
        operation: Operation,
        resource: ResourceType,
        name: &str,
    ) -> Result<(), ApiError> {
        use Operation::{Alter, AlterConfigs, Create, Delete, Read, Write};
        if !self.is_limited() && !directory.access().is_used() && !self.access.is_secure() {
            return Ok(());
        }
        let (now_ms, is_change) =
            (self.access.now_ms(), matches!(operation, Create | Delete | Alter | AlterConfigs));
        let is_recent = |it: &(Operation, ResourceType, i64)| {
            (it.0, it.1) == (operation, resource) && it.2.abs_diff(now_ms) < GRANT_AUDIT_MS as u64
        };
        let mut grants = self.grants(directory);
        if !is_change
            && grants.by_name.get(name).is_some_and(|granted| granted.iter().any(is_recent))
        {
            return Ok(());
        }
        let event =
            |outcome| self.event(operation.as_str(), &audited_name(resource, name), outcome);
        let has_rules = self.is_limited() || self.name.starts_with("Program:");
        match has_rules.then(|| self.missing_right(directory, operation, resource, name)).flatten()
        {
            Some(refused) if self.is_limited() => {
                self.access.audit(event(AuditOutcome::Denied));
                return Err(self.denial(operation, resource, name, refused));
            }
            Some(_) => self.access.audit_hourly(event(AuditOutcome::WouldBeDenied)),
            None if is_change => self.access.audit(event(AuditOutcome::Allowed)),
            None if matches!(operation, Read | Write) => {
                self.access.audit_hourly(event(AuditOutcome::Allowed))
            }
            None => {}
        }
        if name.len() <= pyralog_model::AccessRule::NAME_BYTES_MAX {
            if grants.by_name.len() >= GRANTS_MAX {
                grants.by_name.clear();
            }
            let granted = grants.by_name.entry(name.into()).or_default();
            granted.retain(|it| (it.0, it.1) != (operation, resource));
            granted.push((operation, resource, now_ms));
        }
        Ok(())
    }

    /// The grants that still hold.
    fn grants(&self, directory: &Directory) -> MutexGuard<'_, Grants> {
        let (mut grants, revision) = (lock(&self.grants), directory.last_index());
        if std::mem::replace(&mut grants.revision, revision) != revision && self.is_limited() {
            let Grants { by_name, revoked, .. } = &mut *grants;
            for (name, granted) in by_name {
                granted.retain(|&(operation, resource, _)| {
                    let refused = self.missing_right(directory, operation, resource, name);
                    if let (Some(refused), None) = (refused, &*revoked) {
                        *revoked = Some(self.denial(operation, resource, name, refused));
                    }
                    refused.is_none()
                });
            }
        }
        grants
    }

    /// `name` is the result of `missing_right` for `asked`.
    fn denial(
        &self,
        operation: Operation,
        resource: ResourceType,
        asked: &str,
        name: &str,
    ) -> ApiError {
        let shown = &name[..name.floor_char_boundary(pyralog_model::AccessRule::NAME_BYTES_MAX)];
        let what = match resource {
            ResourceType::Cluster => "the cluster".to_owned(),
            _ if asked != name => {
                format!("log '{}', whose records this log has", shown.escape_debug())
            }
            _ => format!("{} '{}'", resource.as_str(), shown.escape_debug()),
        };
        let command = grant_command(&self.name, operation, resource, name);
        let remedy = command
            .map(|it| format!("; unless a rule denies it, `{it}` allows it"))
            .unwrap_or_default();
        ApiError::new(
            ErrorCode::Forbidden,
            format!("{} may not {} {what}{remedy}", self.name, operation.as_str()),
        )
    }

    fn event(&self, operation: &str, resource: &str, outcome: AuditOutcome) -> AuditEvent {
        AuditEvent::new(&self.name, self.address, self.protocol, operation, resource, outcome)
    }

    fn audit(&self, operation: &str, resource: &str, outcome: AuditOutcome) {
        self.access.audit(self.event(operation, resource, outcome));
    }
}

/// The actor `partitions/LOG/NUMBER` only tells the state of its partition, so the rules of its log apply.
fn log_of_partition(actor: &str) -> Option<&str> {
    actor.strip_prefix("partitions/")?.split('/').next()
}

/// The audit log has no keys, so it names only the kind of an actor.
fn audited_name(resource: ResourceType, name: &str) -> String {
    match (resource, name.split_once('/')) {
        (ResourceType::Cluster, _) => "cluster".to_owned(),
        (ResourceType::Actor, Some((kind, _))) => format!("actor {kind}/*"),
        _ => format!("{} {name}", resource.as_str()),
    }
}

/// The command that adds a rule for this right. `None` if a name would need care in a shell.
pub fn grant_command(
    principal: &str,
    operation: Operation,
    resource: ResourceType,
    name: &str,
) -> Option<String> {
    let is_plain = |text: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@+=,".contains(&byte);
        (1..=255).contains(&text.len()) && text.bytes().all(is_allowed) && !text.starts_with('-')
    };
    let who = principal.strip_prefix("User:").unwrap_or(principal);
    let target = if resource == ResourceType::Cluster { String::new() } else { format!(" {name}") };
    (is_plain(who) && is_plain(name)).then(|| {
        format!(
            "pyralog grant {who} --operation {} --{}{target}",
            operation.as_str(),
            resource.as_str()
        )
    })
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Caller").field(&self.principal()).finish()
    }
}
