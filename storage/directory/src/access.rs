//! Users, rules and quotas, and the function that decides what a principal may do.
//!
//! Invariant ACCESS: on a secure node, a client learns or changes only what a rule allows.

use crate::{Directory, FeatureLevel, NodeEntry, Revocation};
use pyralog_model::{
    ADMIN, ANONYMOUS, AccessRule, ApiError, ErrorCode, Operation, ResourceType, SCHEMAS_LOG,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;

const USERS_MAX: usize = 10_000;
const RULES_MAX: usize = 100_000;
const USER_BYTES_MAX: usize = 128;
/// Kafka's bounds. More iterations would make each login with a password expensive.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
const SALT_BYTES: RangeInclusive<usize> = 1..=256;

/// The hash function of SCRAM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScramMechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
    /// SCRAM-SHA-256 of a client that applies SASLprep, as those of PostgreSQL do. A user has this verifier only beside
    /// that for `Sha256`, with the same salt, and only if SASLprep changes the password.
    NormalisedSha256,
}

/// What a server keeps of a password (RFC 5802). `Debug` shows none of it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramVerifier {
    /// The salt of PBKDF2.
    pub salt: Vec<u8>,
    /// The iterations of PBKDF2.
    pub iterations: u32,
    /// Checks the proof of a client.
    pub stored_key: Vec<u8>,
    /// Proves to a client that the server knows the verifier.
    pub server_key: Vec<u8>,
}

/// A user with a password.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserEntry {
    /// The index of the last change of its password. Logins and tokens of other generations have ended.
    pub generation: u64,
    /// There is at least one.
    pub verifiers: BTreeMap<ScramMechanism, ScramVerifier>,
}

/// The direction of the bytes that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaKind {
    /// To the node.
    Produce,
    /// From the node.
    Consume,
}

/// One change in [`DirectoryCommand::Access`](crate::DirectoryCommand::Access).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Creates a user that does not exist.
    CreateUser(String, BTreeMap<ScramMechanism, ScramVerifier>),
    /// Replaces all verifiers of a user that exists.
    SetPassword(String, BTreeMap<ScramMechanism, ScramVerifier>),
    /// Sets one verifier, and creates its user if necessary. Verifiers with the same salt are those of one
    /// password, so replacing one removes the others. `None` removes only this verifier. The user ends with its
    /// last one, but its rules stay.
    SetVerifier(String, ScramMechanism, Option<ScramVerifier>),
    /// Deletes a user with its rules and quotas.
    DeleteUser(String),
    /// Adds a rule, unless it exists.
    AddRule(AccessRule),
    /// Deletes a rule, if it exists.
    DeleteRule(AccessRule),
    /// Sets or removes the bytes per second of a user, or of all users without a quota of their own.
    SetQuota(Option<String>, QuotaKind, Option<u64>),
    /// Revokes the token or the certificate with this id.
    Revoke(u64, Revocation),
}

/// Whether a principal may perform an operation on a resource.
#[derive(Debug, Clone, Copy)]
pub struct AccessQuestion<'a> {
    /// `User:NAME` or `Program:NAME`.
    pub principal: &'a str,
    /// `User:SUBJECT` after a login with a certificate. The rules of both names apply.
    pub subject: Option<&'a str>,
    /// The address of the client. A program has none.
    pub address: Option<IpAddr>,
    /// The operation.
    pub operation: Operation,
    /// The type of the resource.
    pub resource: ResourceType,
}

impl Directory {
    /// Refuses the removal of the last rule if a node needs logins only because of the rules.
    ///
    /// # Errors
    /// `request-invalid` names the node.
    pub fn check_opens_no_node(&self, changes: &[AccessChange]) -> Result<(), ApiError> {
        let opens =
            |node: &&NodeEntry| node.advertised.contains_key(NodeEntry::SECURE_WITH_RULES_KEY);
        let deletes =
            |change| matches!(change, &AccessChange::DeleteRule(_) | &AccessChange::DeleteUser(_));
        let may_open = self.access.has_rules() && changes.iter().any(deletes);
        let Some(node) = self.nodes().find(opens).filter(|_| may_open) else { return Ok(()) };
        let mut trial = AccessState::clone(&self.access);
        trial.apply(self.last_index() + 1, changes);
        let message = format!(
            "without this last rule, node '{}' would accept clients without a login; restart the nodes with \
             --secure or --insecure first",
            node.name
        );
        trial.has_rules().then_some(()).ok_or(ApiError::new(ErrorCode::RequestInvalid, message))
    }
}

/// The rules of one principal, by the names in them.
type PrincipalRules = BTreeMap<String, BTreeSet<AccessRule>>;

/// The users, rules and quotas of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessState {
    /// The index of the last change, or 0.
    revision: u64,
    users: BTreeMap<String, UserEntry>,
    rules: BTreeMap<String, PrincipalRules>,
    quotas: BTreeMap<QuotaKind, BTreeMap<String, u64>>,
}

/// The key of the quota for users without one of their own.
const DEFAULT_USER: &str = "";

impl ScramMechanism {
    /// The mechanisms that clients can name.
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    /// The name in SASL.
    pub fn as_str(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 | ScramMechanism::NormalisedSha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The length of its keys.
    pub fn key_bytes(self) -> usize {
        match self {
            ScramMechanism::Sha256 | ScramMechanism::NormalisedSha256 => 32,
            ScramMechanism::Sha512 => 64,
        }
    }
}

impl UserEntry {
    /// Its verifiers for the mechanisms that clients can name.
    pub fn mechanisms(&self) -> impl Iterator<Item = (ScramMechanism, &ScramVerifier)> {
        ScramMechanism::ALL.into_iter().filter_map(|it| Some((it, self.verifiers.get(&it)?)))
    }
}

impl QuotaKind {
    /// Both kinds.
    pub const ALL: [QuotaKind; 2] = [QuotaKind::Produce, QuotaKind::Consume];

    /// Kafka's name.
    pub fn as_str(self) -> &'static str {
        match self {
            QuotaKind::Produce => "producer_byte_rate",
            QuotaKind::Consume => "consumer_byte_rate",
        }
    }
}

impl AccessState {
    /// Differs after each change.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// True from the first user, rule or quota on.
    pub fn is_used(&self) -> bool {
        self.revision > 0
    }

    /// The users with a password, by name.
    pub fn users(&self) -> &BTreeMap<String, UserEntry> {
        &self.users
    }

    /// All rules, by principal and name.
    pub fn rules(&self) -> impl Iterator<Item = &AccessRule> {
        self.rules.values().flat_map(BTreeMap::values).flatten()
    }

    /// True if there is at least one rule.
    pub fn has_rules(&self) -> bool {
        self.rules().next().is_some()
    }

    /// True if exactly this rule exists.
    pub fn has_rule(&self, rule: &AccessRule) -> bool {
        self.rules
            .get(&rule.principal)
            .and_then(|rules| rules.get(&rule.name))
            .is_some_and(|it| it.contains(rule))
    }

    /// The bytes per second that are set, by user. `None` stands for all users without a quota of their own.
    pub fn quotas(&self) -> BTreeMap<Option<&str>, BTreeMap<QuotaKind, u64>> {
        let mut quotas = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (kind, rates) in &self.quotas {
            for (user, rate) in rates {
                let user = Some(user.as_str()).filter(|user| *user != DEFAULT_USER);
                quotas.entry(user).or_default().insert(*kind, *rate);
            }
        }
        quotas
    }

    /// True if a quota names this user.
    pub fn has_own_quota(&self, user: &str, kind: QuotaKind) -> bool {
        self.quotas.get(&kind).is_some_and(|rates| rates.contains_key(user))
    }

    /// The bytes per second of a user on each node.
    pub fn quota(&self, user: &str, kind: QuotaKind) -> Option<u64> {
        let rates = self.quotas.get(&kind)?;
        rates.get(user).or_else(|| rates.get(DEFAULT_USER)).copied()
    }

    /// True if a rule allows the operation on the resource with this name, and no rule denies it.
    /// Without a rule of their own, the subjects `LOG-key` and `LOG-value` follow the rules of their log.
    pub fn authorize(&self, question: AccessQuestion<'_>, name: &str) -> bool {
        self.decide(question, name).unwrap_or_else(|| {
            let log = name.strip_suffix("-value").or(name.strip_suffix("-key"));
            log.is_some_and(|log| questions_for_log(question).any(|it| self.authorize(it, log)))
        })
    }

    /// `None` if no rule applies.
    fn decide(&self, question: AccessQuestion<'_>, name: &str) -> Option<bool> {
        let ends = (1..=name.len().min(AccessRule::NAME_BYTES_MAX))
            .filter(|end| name.is_char_boundary(*end));
        let patterns = ends.map(|end| &name[..end]).chain(["*"]);
        let rules = self
            .rules_of(question)
            .flat_map(|rules| patterns.clone().filter_map(|it| rules.get(it)));
        // This log has the schemas of all subjects. A mirror must see it, to report that it cannot read it.
        let needs_exact_name = (question.resource, name) == (ResourceType::Log, SCHEMAS_LOG)
            && !matches!(question.operation, Operation::Describe | Operation::DescribeConfigs);
        let applies = |rule: &&AccessRule| {
            rule.matches(question.resource, name)
                && (rule.deny || !needs_exact_name || (rule.name == name && !rule.prefix))
                && rule.covers(question.operation, question.address)
        };
        rules.flatten().filter(applies).map(|rule| !rule.deny).min()
    }

    /// True if some resource of the type is allowed.
    pub fn authorize_any(&self, question: AccessQuestion<'_>) -> bool {
        let mut rules = self.rules_of(question).flat_map(BTreeMap::values).flatten();
        rules.any(|rule| {
            let is_candidate = rule.resource == question.resource && !rule.deny;
            // A denial of exactly this name leaves the longer names that a prefix allows.
            is_candidate
                && self.authorize(
                    question,
                    &format!("{}{}", rule.name, if rule.prefix { "\0" } else { "" }),
                )
        }) || questions_for_log(question).any(|it| self.authorize_any(it))
    }

    fn rules_of(&self, question: AccessQuestion<'_>) -> impl Iterator<Item = &PrincipalRules> {
        let AccessQuestion { principal, subject, .. } = question;
        let all_users = self.rules.get("User:*").filter(|_| principal.starts_with("User:"));
        self.rules
            .get(principal)
            .into_iter()
            .chain(subject.and_then(|it| self.rules.get(it)))
            .chain(all_users)
    }

    pub(crate) fn check(&self, changes: &[AccessChange]) -> Result<(), ApiError> {
        let (mut users, mut rules, mut quotas) = (0, 0, 0);
        for change in changes {
            change.validate()?;
            match change {
                AccessChange::CreateUser(name, _) if self.users.contains_key(name) => {
                    let message = format!(
                        "user '{name}' exists already; `pyralog user password` changes its password"
                    );
                    return Err(ApiError::new(ErrorCode::UserExists, message));
                }
                AccessChange::SetPassword(name, _) | AccessChange::DeleteUser(name)
                    if !self.users.contains_key(name) =>
                {
                    let message =
                        format!("there is no user '{name}'; `pyralog user list` shows the users");
                    return Err(ApiError::new(ErrorCode::UserNotFound, message));
                }
                AccessChange::CreateUser(name, _) | AccessChange::SetVerifier(name, _, Some(_)) => {
                    users += usize::from(!self.users.contains_key(name));
                }
                AccessChange::AddRule(rule) => rules += usize::from(!self.has_rule(rule)),
                AccessChange::SetQuota(Some(user), kind, Some(_)) => {
                    quotas += usize::from(!self.has_own_quota(user, *kind));
                }
                _ => {}
            }
        }
        require(self.users.len() + users <= USERS_MAX, "a cluster has at most 10,000 users")?;
        require(
            rules == 0 || self.rules().count() + rules <= RULES_MAX,
            "a cluster has at most 100,000 rules",
        )?;
        let present: usize = self.quotas.values().map(BTreeMap::len).sum();
        require(
            quotas == 0 || present + quotas <= 2 * USERS_MAX,
            "a cluster has at most 20,000 quotas",
        )
    }

    /// Makes the changes of the command with this index, which `check` has accepted.
    pub(crate) fn apply(&mut self, index: u64, changes: &[AccessChange]) {
        self.revision = index;
        for change in changes.iter().cloned() {
            match change {
                AccessChange::CreateUser(name, verifiers)
                | AccessChange::SetPassword(name, verifiers) => {
                    self.users.insert(name, UserEntry { generation: index, verifiers });
                }
                AccessChange::SetVerifier(name, mechanism, verifier) => {
                    let mut verifiers = self.users.remove(&name).unwrap_or_default().verifiers;
                    if let (Some(old), Some(_)) = (verifiers.remove(&mechanism), &verifier) {
                        verifiers.retain(|_, other| other.salt != old.salt);
                    }
                    if mechanism == ScramMechanism::Sha256 {
                        verifiers.remove(&ScramMechanism::NormalisedSha256);
                    }
                    verifiers.extend(verifier.map(|verifier| (mechanism, verifier)));
                    if !verifiers.is_empty() {
                        self.users.insert(name, UserEntry { generation: index, verifiers });
                    }
                }
                AccessChange::DeleteUser(name) => {
                    self.users.remove(&name);
                    self.rules.remove(&format!("User:{name}"));
                    self.quotas.values_mut().for_each(|rates| _ = rates.remove(&name));
                }
                AccessChange::AddRule(rule) => {
                    self.rules
                        .entry(rule.principal.clone())
                        .or_default()
                        .entry(rule.name.clone())
                        .or_default()
                        .insert(rule);
                }
                AccessChange::DeleteRule(rule) => self.delete_rule(&rule),
                AccessChange::Revoke(..) => {}
                AccessChange::SetQuota(user, kind, rate) => {
                    let (rates, user) =
                        (self.quotas.entry(kind).or_default(), user.unwrap_or_default());
                    rates.remove(&user);
                    rates.extend(rate.map(|rate| (user, rate)));
                }
            }
        }
    }

    fn delete_rule(&mut self, rule: &AccessRule) {
        let Some(rules) = self.rules.get_mut(&rule.principal) else { return };
        if rules.get_mut(&rule.name).is_some_and(|named| named.remove(rule) && named.is_empty()) {
            rules.remove(&rule.name);
        }
        if rules.is_empty() {
            self.rules.remove(&rule.principal);
        }
    }

    /// Checks a decoded snapshot.
    pub(crate) fn is_valid(&self) -> bool {
        let are_filed = |(principal, rules): (&String, &PrincipalRules)| {
            rules.iter().all(|(name, rules)| {
                rules.iter().all(|it| it.principal == *principal && it.name == *name)
            })
        };
        self.users.iter().all(|(name, user)| validate_user(name, &user.verifiers).is_ok())
            && self.rules.iter().all(are_filed)
            && self.quotas.values().flat_map(BTreeMap::values).all(|rate| *rate > 0)
    }
}

/// Each of these rights on a log gives the right on its subjects. A serializer also reads them.
fn questions_for_log(question: AccessQuestion<'_>) -> impl Iterator<Item = AccessQuestion<'_>> {
    use pyralog_model::{
        Operation::{Describe, Read, Write},
        ResourceType::{Log, Subject},
    };
    let operations: &[_] = match (question.resource, question.operation) {
        (Subject, Describe | Read) => &[Read, Write],
        (Subject, Write) => &[Write],
        _ => &[],
    };
    operations.iter().map(move |&operation| AccessQuestion { operation, resource: Log, ..question })
}

impl AccessChange {
    pub(crate) fn required_level(&self) -> FeatureLevel {
        match self {
            AccessChange::Revoke(..) => FeatureLevel::REVOCATIONS,
            AccessChange::AddRule(rule) | AccessChange::DeleteRule(rule)
                if rule.resource == pyralog_model::ResourceType::Subject =>
            {
                FeatureLevel::SCHEMAS
            }
            AccessChange::CreateUser(_, verifiers) | AccessChange::SetPassword(_, verifiers)
                if verifiers.contains_key(&ScramMechanism::NormalisedSha256) =>
            {
                FeatureLevel::NORMALISED_PASSWORDS
            }
            _ => FeatureLevel::ACCESS,
        }
    }

    /// Checks what does not depend on the state.
    ///
    /// # Errors
    /// `request-invalid`.
    pub fn validate(&self) -> Result<(), ApiError> {
        match self {
            AccessChange::CreateUser(name, verifiers)
            | AccessChange::SetPassword(name, verifiers) => validate_user(name, verifiers),
            AccessChange::SetVerifier(name, mechanism, Some(verifier)) => {
                validate_name(name).and(verifier.validate(*mechanism))
            }
            AccessChange::SetVerifier(name, _, None) | AccessChange::DeleteUser(name) => {
                validate_name(name)
            }
            AccessChange::AddRule(rule) | AccessChange::DeleteRule(rule) => rule.validate(),
            AccessChange::Revoke(_, it) => require(
                it.description.len() <= AccessRule::PRINCIPAL_BYTES_MAX,
                "the description of a revocation is too long",
            ),
            AccessChange::SetQuota(user, _, rate) => {
                let fits = |user: &String| {
                    (1..=AccessRule::PRINCIPAL_BYTES_MAX).contains(&user.len())
                        && !user.contains(char::is_control)
                };
                require(user.as_ref().is_none_or(fits), "the name of a user has 1 to 260 bytes")?;
                require(
                    ![Some(ADMIN), Some(ANONYMOUS)].contains(&user.as_deref()),
                    "no quota limits admin or ANONYMOUS",
                )?;
                require(*rate != Some(0), "a quota is at least one byte per second")
            }
        }
    }
}

/// Describes the change without its secrets.
impl fmt::Display for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AccessChange::CreateUser(name, _) => write!(f, "create user {name}"),
            AccessChange::SetPassword(name, _) => write!(f, "set the password of {name}"),
            AccessChange::SetVerifier(name, mechanism, verifier) => {
                let verb = if verifier.is_some() { "set" } else { "remove" };
                write!(f, "{verb} the password of {name} for {}", mechanism.as_str())
            }
            AccessChange::DeleteUser(name) => write!(f, "delete user {name}"),
            AccessChange::Revoke(id, it) => write!(f, "revoke {id:016x}: {}", it.description),
            AccessChange::AddRule(rule) => write!(f, "add the rule: {rule}"),
            AccessChange::DeleteRule(rule) => write!(f, "delete the rule: {rule}"),
            AccessChange::SetQuota(user, kind, rate) => {
                let (user, rate) =
                    (user.as_deref().unwrap_or("all users"), rate.map(|it| it.to_string()));
                write!(
                    f,
                    "set {} of {user} to {}",
                    kind.as_str(),
                    rate.as_deref().unwrap_or("none")
                )
            }
        }
    }
}

fn validate_user(
    name: &str,
    verifiers: &BTreeMap<ScramMechanism, ScramVerifier>,
) -> Result<(), ApiError> {
    validate_name(name)?;
    require(!verifiers.is_empty(), "a user needs a password")?;
    verifiers.iter().try_for_each(|(mechanism, verifier)| verifier.validate(*mechanism))
}

fn validate_name(name: &str) -> Result<(), ApiError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@+=,".contains(&byte);
    require(
        (1..=USER_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed),
        "the name of a user has 1 to 128 letters, digits and characters of . _ - @ + = ,",
    )?;
    require(
        ![ADMIN, ANONYMOUS].contains(&name),
        "the names admin and ANONYMOUS are reserved; admin logs in with the cookie",
    )
}

impl ScramVerifier {
    fn validate(&self, mechanism: ScramMechanism) -> Result<(), ApiError> {
        require(
            ITERATIONS.contains(&self.iterations),
            "a password has 4,096 to 16,384 iterations",
        )?;
        require(SALT_BYTES.contains(&self.salt.len()), "a salt has 1 to 256 bytes")?;
        let fit = [&self.stored_key, &self.server_key]
            .iter()
            .all(|key| key.len() == mechanism.key_bytes());
        require(fit, "the keys of the password have the wrong length")
    }
}

impl fmt::Debug for ScramVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramVerifier").finish_non_exhaustive()
    }
}

fn require(holds: bool, rule: &str) -> Result<(), ApiError> {
    if holds { Ok(()) } else { Err(ApiError::new(ErrorCode::RequestInvalid, rule)) }
}

#[cfg(test)]
mod tests;
