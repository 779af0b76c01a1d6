//! Changes of users, rules and quotas. No rule is stored that could have no effect.

use crate::audit::MANAGEMENT;
use crate::{Access, Caller, caller::CallerKind};
use pyralog_directory::AccessChange;
use pyralog_model::{AccessRule, ApiError, CLUSTER_NAME, ErrorCode, Operation, ResourceType};
use pyralog_shen::Shen;
use pyralog_trust::{is_misspelled_subject, subjects_meant_by};

/// Keeps a command of corrected denials far below the limit of its size.
const CORRECTIONS_MAX: usize = 8;

impl Caller {
    /// Changes users, rules and quotas, and writes each change to the audit log.
    ///
    /// # Errors
    /// As `check_management` and `Administration::change_access`; `request-invalid` for a rule without an effect.
    pub async fn change_access(
        &self,
        shen: &Shen,
        changes: &[AccessChange],
    ) -> Result<(), ApiError> {
        let are_quotas = changes.iter().all(|change| matches!(change, AccessChange::SetQuota(..)));
        let operation = if are_quotas { Operation::AlterConfigs } else { Operation::Alter };
        if changes.is_empty() {
            return Ok(());
        } else if self.is_anonymous() || !self.may(operation, ResourceType::Cluster, CLUSTER_NAME) {
            self.check_management(operation)?;
        }
        let changes = match &self.0 {
            CallerKind::Principal(principal) => principal.access.effective_changes(changes)?,
            CallerKind::Node | CallerKind::Nobody => changes.to_vec(),
        };
        shen.admin().change_access(&changes).await?;
        changes.iter().for_each(|change| self.record(MANAGEMENT, &change.to_string()));
        Ok(())
    }
}

impl Access {
    fn effective_changes(&self, changes: &[AccessChange]) -> Result<Vec<AccessChange>, ApiError> {
        let mut effective = Vec::new();
        for change in changes {
            match change {
                AccessChange::AddRule(rule) => {
                    self.check_has_effect(rule)?;
                    effective
                        .extend(self.stored_forms(rule)?.into_iter().map(AccessChange::AddRule));
                }
                AccessChange::SetQuota(Some(user), kind, rate) => {
                    let has_quota = rate.is_none() && self.state().has_own_quota(user, *kind);
                    let names = if has_quota { vec![user.clone()] } else { self.names_of(user)? };
                    let set = |name| AccessChange::SetQuota(Some(name), *kind, *rate);
                    effective.extend(names.into_iter().map(set));
                }
                // A certificate or a provider can still log in with this name, and has the rights of `*`.
                AccessChange::DeleteUser(user) => {
                    let (state, principal) = (self.state(), format!("User:{user}"));
                    let denials = state.rules().filter(|it| it.deny && it.principal == principal);
                    effective.push(change.clone());
                    effective.extend(denials.cloned().map(AccessChange::AddRule));
                }
                other => effective.push(other.clone()),
            }
        }
        Ok(effective)
    }

    fn check_has_effect(&self, rule: &AccessRule) -> Result<(), ApiError> {
        let problem = if self.0.settings.is_secure_with_rules && !self.is_secure() {
            "this node accepts clients without a login, and no rule would stop them; restart the nodes with \
             --secure, or with --insecure while the clients move to logins"
        } else if rule.principal.starts_with("Program:") && rule.host != "*" {
            "a program has no address, so a rule for it cannot name one"
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::RequestInvalid, problem))
    }

    /// The rules that stand for this one. They differ from it if it names a subject as another tool prints it.
    ///
    /// # Errors
    /// `request-invalid` if the subject cannot be understood.
    pub fn stored_forms(&self, rule: &AccessRule) -> Result<Vec<AccessRule>, ApiError> {
        let Some(user) = rule.principal.strip_prefix("User:") else {
            return Ok(vec![rule.clone()]);
        };
        let named = |name| AccessRule { principal: format!("User:{name}"), ..rule.clone() };
        Ok(self.names_of(user)?.into_iter().map(named).collect())
    }

    fn names_of(&self, user: &str) -> Result<Vec<String>, ApiError> {
        if !is_misspelled_subject(user) || self.state().users().contains_key(user) {
            return Ok(vec![user.to_owned()]);
        }
        subjects_meant_by(user).ok_or_else(|| {
            let message = "no certificate can have this subject; write it as CN=intern,O=Acme, with `\\` before a \
                           comma in a value, and with the number of an attribute that has no keyword";
            ApiError::new(ErrorCode::RequestInvalid, message)
        })
    }

    /// Earlier releases stored subjects as they were typed. Replaces some denials that match nobody for that reason.
    /// Other rules stay, because nobody should gain a right unasked.
    pub(crate) async fn correct_denials(&self, shen: &Shen) -> Result<(), ApiError> {
        let state = self.state();
        let correction = |rule: &AccessRule| {
            let forms = self.stored_forms(rule).ok().filter(|forms| !forms.contains(rule))?;
            forms.iter().try_for_each(AccessRule::validate).ok()?;
            let added = forms.into_iter().map(AccessChange::AddRule);
            Some(added.chain([AccessChange::DeleteRule(rule.clone())]))
        };
        let denials = state.rules().filter(|rule| rule.deny);
        let changes =
            Vec::from_iter(denials.filter_map(correction).take(CORRECTIONS_MAX).flatten());
        if !changes.is_empty() {
            shen.admin().change_access(&changes).await?;
            changes.iter().for_each(|change| tracing::info!("a subject is corrected: {change}"));
        }
        Ok(())
    }
}
