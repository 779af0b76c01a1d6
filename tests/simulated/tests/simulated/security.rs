//! TLS, logins, rules, quotas and the audit log.

mod clients;
