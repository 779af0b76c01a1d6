//! The changes that give a new cluster the users, rules and quotas of a backup.

use pyralog_directory::{AccessChange, AccessState};

/// They can be repeated. Denials come first and users last, so no step allows more than the backup does.
pub(super) fn access_changes(saved: &AccessState, current: &AccessState) -> Vec<AccessChange> {
    let mut rules: Vec<_> = saved.rules().filter(|rule| !current.has_rule(rule)).cloned().collect();
    rules.sort_by_key(|rule| !rule.deny);
    let quotas = saved.quotas().into_iter().flat_map(|(user, rates)| {
        rates.into_iter().map(move |(kind, rate)| {
            AccessChange::SetQuota(user.map(str::to_owned), kind, Some(rate))
        })
    });
    let users = saved.users().iter().filter(|(name, _)| !current.users().contains_key(*name));
    let users =
        users.map(|(name, user)| AccessChange::CreateUser(name.clone(), user.verifiers.clone()));
    rules.into_iter().map(AccessChange::AddRule).chain(quotas).chain(users).collect()
}
