//! Writes the ACLs of a source as commands for this cluster.

use crate::source::SourceAcl;
use pyralog_model::{Operation, ResourceType};

/// In the order of Kafka's numbers, which begin at 2 like those of the operations.
const RESOURCES: [ResourceType; 4] =
    [ResourceType::Log, ResourceType::Group, ResourceType::Cluster, ResourceType::TransactionalId];
const FIRST_NUMBER: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;

/// `None` if no command has the same meaning.
pub(crate) fn grant_command(acl: &SourceAcl) -> Option<String> {
    let index = |number: i8| usize::try_from(number.checked_sub(FIRST_NUMBER)?).ok();
    let (resource, operation) =
        (RESOURCES.get(index(acl.resource)?)?, Operation::ALL.get(index(acl.operation)?)?);
    let name = match acl.pattern {
        // The command would take the last star for a wildcard.
        LITERAL if acl.name == "*" || !acl.name.ends_with('*') => acl.name.clone(),
        PREFIXED => format!("{}*", acl.name),
        _ => return None,
    };
    let who = quoted(acl.principal.strip_prefix("User:")?)?;
    let mut command =
        format!("pyralog grant {who} --operation {} --{}", operation.as_str(), resource.as_str());
    if *resource != ResourceType::Cluster {
        command += &format!(" {}", quoted(&name)?);
    }
    if acl.permission == DENY {
        command += " --deny";
    }
    if acl.host != "*" {
        command += &format!(" --from {}", acl.host.parse::<std::net::IpAddr>().ok()?);
    }
    Some(command)
}

/// One word of a shell. `None` for a text that would be a flag, or would not stay on its line.
fn quoted(text: &str) -> Option<String> {
    if text.is_empty() || text.starts_with('-') || text.chars().any(char::is_control) {
        return None;
    }
    let is_plain =
        text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@+=,".contains(&byte));
    Some(if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acl_becomes_one_safe_command() {
        let (name, principal, host) = ("orders".to_owned(), "User:shop".to_owned(), "*".to_owned());
        let read = SourceAcl {
            resource: 2,
            name,
            pattern: LITERAL,
            principal,
            host,
            operation: 3,
            permission: 3,
        };
        let command = |change: fn(&mut SourceAcl)| {
            let mut acl = read.clone();
            change(&mut acl);
            grant_command(&acl).map(|it| it["pyralog grant ".len()..].to_owned())
        };
        assert_eq!(command(|_| {}).unwrap(), "shop --operation read --log orders");
        assert_eq!(
            command(|it| (it.resource, it.pattern) = (3, PREFIXED)).unwrap(),
            "shop --operation read --group 'orders*'"
        );
        assert_eq!(
            command(|it| (it.resource, it.permission, it.host) = (4, DENY, "::1".into())).unwrap(),
            "shop --operation read --cluster --deny --from ::1"
        );
        assert_eq!(
            command(|it| it.principal = "User:a'; $(b)".into()).unwrap(),
            r"'a'\''; $(b)' --operation read --log orders"
        );
        assert_eq!(command(|it| it.name = "a*".into()), None);
        assert_eq!(command(|it| it.principal = "User:a\nb".into()), None);
        assert_eq!(command(|it| it.resource = 6), None);
    }
}
