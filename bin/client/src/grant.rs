//! `pyralog grant`, `revoke` and `grants`: the rules that say who may do what.

use crate::client::{ApiClient, block_on};
use crate::flags::ApiFlags;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use pyralog_api::{ChangeRulesRequest, RuleList, UserList};
use pyralog_model::{AccessRule, CLUSTER_NAME, Operation, ResourceType};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A name that ends with '*' stands for all names that begin so. Each flag with a name may be repeated.
#[derive(Debug, Args)]
pub struct RuleArguments {
    /// A user, Program:NAME, or '*' for all users
    who: String,
    /// Write to the logs, read their settings, and register schemas for them
    #[arg(long)]
    produce: bool,
    /// Read the logs, their settings and their schemas, and take part in the groups
    #[arg(long)]
    consume: bool,
    /// Operations on all named resources, comma-separated
    #[arg(long, value_delimiter = ',', value_parser = operation_parser())]
    operation: Vec<Operation>,
    /// A log, or a prefix such as 'orders*'
    #[arg(long, value_name = "NAME")]
    log: Vec<String>,
    /// A consumer group
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id
    #[arg(long, value_name = "NAME")]
    transactional_id: Vec<String>,
    /// A subject of the schema registry; the rules of a log cover LOG-key and LOG-value
    #[arg(long, value_name = "NAME")]
    subject: Vec<String>,
    /// A named actor, or durable ones as 'KIND/*'
    #[arg(long, value_name = "NAME")]
    actor: Vec<String>,
    /// A Batuta program
    #[arg(long, value_name = "NAME")]
    program: Vec<String>,
    /// A counter
    #[arg(long, value_name = "NAME")]
    counter: Vec<String>,
    /// A lease
    #[arg(long, value_name = "NAME")]
    lease: Vec<String>,
    /// The host of an outside HTTP service
    #[arg(long, value_name = "HOST")]
    service: Vec<String>,
    /// The cluster; to alter it includes managing users and rules
    #[arg(long)]
    cluster: bool,
    /// Deny instead of allow; a denial overrides all other rules
    #[arg(long)]
    deny: bool,
    /// Only for clients with this IP address
    #[arg(long, value_name = "ADDRESS")]
    from: Option<IpAddr>,
    #[command(flatten)]
    api: ApiFlags,
}

#[derive(Debug, Args)]
pub struct GrantsArguments {
    /// Only the rules that apply to this user or Program:NAME
    who: Option<String>,
    #[command(flatten)]
    api: ApiFlags,
}

fn operation_parser() -> impl TypedValueParser<Value = Operation> {
    let named = |name: String| {
        Operation::ALL
            .into_iter()
            .find(|it| it.as_str() == name)
            .expect("clap has checked the name")
    };
    PossibleValuesParser::new(Operation::ALL.map(Operation::as_str)).map(named)
}

pub(crate) fn principal(who: &str) -> String {
    match who.split_once(':') {
        Some((kind, name)) if kind.eq_ignore_ascii_case("program") => format!("Program:{name}"),
        Some((kind, name)) if kind.eq_ignore_ascii_case("user") => format!("User:{name}"),
        _ => format!("User:{who}"),
    }
}

impl RuleArguments {
    fn rules(&self) -> Result<Vec<AccessRule>, Failure> {
        let cluster = Vec::from_iter(self.cluster.then(|| CLUSTER_NAME.to_owned()));
        let resources = [
            (ResourceType::Log, &self.log),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::Subject, &self.subject),
            (ResourceType::Actor, &self.actor),
            (ResourceType::Program, &self.program),
            (ResourceType::Counter, &self.counter),
            (ResourceType::Lease, &self.lease),
            (ResourceType::Service, &self.service),
            (ResourceType::Cluster, &cluster),
        ];
        let mut rules = BTreeSet::new();
        for (resource, patterns) in resources {
            for pattern in patterns {
                rules.extend(self.rules_for(resource, pattern)?);
            }
        }
        if rules.is_empty() {
            return Err(usage("the command names no resource")
                .help("for example --consume --log 'orders*' --group 'shop*'"));
        }
        Ok(rules.into_iter().collect())
    }

    fn rules_for(&self, resource: ResourceType, pattern: &str) -> Result<Vec<AccessRule>, Failure> {
        use ResourceType::{Group, Log, Subject, TransactionalId};
        let stem = pattern.strip_suffix('*');
        if stem.unwrap_or(pattern).contains('*') {
            return Err(usage(format!(
                "'{pattern}' has '*' before its end; a rule has a name or a prefix"
            )));
        }
        if resource == Log && pattern.contains([',', ' ']) {
            return Err(usage(format!("no log can have the name '{pattern}'"))
                .help("repeat --log for each log"));
        }
        let implied = [
            (self.produce && matches!(resource, Log | TransactionalId | Subject))
                .then_some(Operation::Write),
            (self.consume && matches!(resource, Log | Group | Subject)).then_some(Operation::Read),
            (self.produce && resource == Subject && !self.deny).then_some(Operation::Read),
            ((self.produce || self.consume) && resource == Log && !self.deny)
                .then_some(Operation::DescribeConfigs),
        ];
        let prefix = stem.filter(|stem| !stem.is_empty());
        let rule = |operation| AccessRule {
            principal: principal(&self.who),
            resource,
            name: prefix.unwrap_or(pattern).to_owned(),
            prefix: prefix.is_some(),
            operation,
            deny: self.deny,
            host: self.from.map_or_else(|| "*".to_owned(), |address| address.to_string()),
        };
        let rules: Vec<_> =
            self.operation.iter().copied().chain(implied.into_iter().flatten()).map(rule).collect();
        if rules.is_empty() {
            return Err(usage(format!(
                "the command names no operation for --{}",
                resource.as_str()
            ))
            .help("add --operation, or for logs and groups --produce or --consume"));
        }
        Ok(rules)
    }

    /// The rules to revoke. `--produce` and `--consume` share the rule for the settings of a log, so it
    /// ends only with the last of the two.
    fn rules_to_revoke(&self, existing: &[AccessRule]) -> Result<Vec<AccessRule>, Failure> {
        let named = self.rules()?;
        let is_needed = |settings: &AccessRule| {
            let uses = [Operation::Read, Operation::Write]
                .map(|operation| AccessRule { operation, ..settings.clone() });
            uses.iter().any(|rule| existing.contains(rule) && !named.contains(rule))
        };
        let is_shared = |rule: &AccessRule| {
            rule.operation == Operation::DescribeConfigs
                && !self.operation.contains(&rule.operation)
        };
        Ok(named.iter().filter(|rule| !(is_shared(rule) && is_needed(rule))).cloned().collect())
    }
}

/// Prints a note if the name may be mistyped.
pub(crate) fn note_unknown_user(client: &ApiClient, name: &str) {
    let is_unknown = |UserList { users }| users.iter().all(|user| user.name != name);
    if !name.contains([':', '*']) && block_on(client.get("/v1/users")).is_ok_and(is_unknown) {
        output::print_note(&format!(
            "note: no user '{name}' has a password; until then this applies only to a certificate"
        ));
    }
}

fn usage(message: impl Into<String>) -> Failure {
    Failure::new(FailureStatus::Usage, message)
}

pub fn grant(arguments: &RuleArguments) -> Result<(), Failure> {
    let (request, client) = (
        ChangeRulesRequest { add: arguments.rules()?, delete: Vec::new() },
        arguments.api.client()?,
    );
    let RuleList { rules } = block_on(client.post("/v1/rules", &request))?;
    if let Some(name) = principal(&arguments.who).strip_prefix("User:") {
        note_unknown_user(&client, name);
    }
    arguments.api.print(&rules, || {
        if rules.is_empty() { "the rules exist already".to_owned() } else { lines("added", &rules) }
    })
}

pub fn revoke(arguments: &RuleArguments) -> Result<(), Failure> {
    let client = arguments.api.client()?;
    let RuleList { rules: existing } = block_on(client.get("/v1/rules"))?;
    let request =
        ChangeRulesRequest { add: Vec::new(), delete: arguments.rules_to_revoke(&existing)? };
    let RuleList { rules } = block_on(client.post("/v1/rules", &request))?;
    if rules.is_empty() {
        return Err(Failure::new(FailureStatus::NotFound, "there is no such rule, so nothing was revoked")
            .help("`pyralog grants` shows the rules; `pyralog grant --deny` takes a part of a wider rule away"));
    }
    arguments.api.print(&rules, || lines("deleted", &rules))
}

fn lines(verb: &str, rules: &[AccessRule]) -> String {
    rules.iter().map(|rule| format!("{verb}: {rule}")).collect::<Vec<_>>().join("\n")
}

pub fn list(GrantsArguments { who, api }: &GrantsArguments) -> Result<(), Failure> {
    let RuleList { mut rules } = block_on(api.client()?.get("/v1/rules"))?;
    if let Some(principal) = who.as_deref().map(principal) {
        rules.retain(|rule| {
            rule.principal == principal
                || (rule.principal == "User:*" && principal.starts_with("User:"))
        });
    }
    let row = |rule: &AccessRule| {
        let name = format!("{}{}", rule.name, if rule.prefix { "*" } else { "" });
        let effect = if rule.deny { "deny" } else { "allow" };
        [
            &rule.principal,
            effect,
            rule.operation.as_str(),
            rule.resource.as_str(),
            &name,
            &rule.host,
        ]
        .map(str::to_owned)
        .to_vec()
    };
    api.print(&rules, || match rules.is_empty() {
        true => "no rules; `pyralog grant` adds some".to_owned(),
        false => output::table(
            &["who", "effect", "operation", "resource", "name", "from"],
            &[],
            rules.iter().map(row),
        ),
    })
}
