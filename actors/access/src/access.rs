//! The state of a node that all logins and checks share.

use crate::OidcProvider;
use crate::audit::AuditQueue;
use crate::audit_log::audit_child;
use crate::login::PasswordCache;
use crate::login_limit::LoginLimit;
use crate::quota::QuotaAccounts;
use crate::reload::reload_child;
use pyralog_behaviour::ChildSpec;
use pyralog_directory::{AccessState, Directory, FeatureLevel};
use pyralog_env::{Clock, Entropy};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_pharaoh::DirectoryHub;
use pyralog_shen::Shen;
use pyralog_trust::{Cookie, Trust};
use std::fmt;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a login waits for the users and rules of a node that starts.
const RULES_TIMEOUT: Duration = Duration::from_secs(5);
/// Passwords that are hashed at the same time.
const HASHES_MAX: usize = 2;

/// How a node treats its clients. The default accepts everybody, and has no TLS.
#[derive(Debug, Clone, Default)]
pub struct AccessSettings {
    /// True if every client needs a login, and TLS unless it is on loopback.
    pub is_secure: bool,
    /// True if the node is open only because it listens on loopback. It is secure while its cluster has rules.
    pub is_secure_with_rules: bool,
    /// The cookie and the certificates.
    pub trust: Option<Trust>,
    /// The issuer whose JWTs log users in.
    pub oidc: Option<OidcProvider>,
}

/// The handle. Clones share everything.
#[derive(Clone)]
pub struct Access(pub(crate) Arc<SharedAccess>);

pub(crate) struct SharedAccess {
    pub(crate) settings: AccessSettings,
    hub: DirectoryHub,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    /// A node without `trust` signs its tokens with this cookie.
    own_cookie: std::sync::OnceLock<Cookie>,
    /// Until then, logins of admin wait for the rules.
    admin_deadline: std::sync::OnceLock<Instant>,
    pub(crate) audit: AuditQueue,
    pub(crate) quotas: QuotaAccounts,
    pub(crate) login_limit: LoginLimit,
    pub(crate) passwords: PasswordCache,
    pub(crate) hashes: Arc<Semaphore>,
    /// The second in which a refused certificate was last logged.
    pub(crate) refusal_logged_s: AtomicI64,
}

impl Access {
    /// `hub` has this node's copy of the directory, so logins need no Obelisk.
    pub fn new(
        settings: AccessSettings,
        hub: DirectoryHub,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Access {
        Access(Arc::new(SharedAccess {
            settings,
            hub,
            clock,
            entropy,
            own_cookie: Default::default(),
            admin_deadline: Default::default(),
            audit: AuditQueue::default(),
            quotas: QuotaAccounts::default(),
            login_limit: LoginLimit::default(),
            passwords: PasswordCache::default(),
            hashes: Arc::new(Semaphore::new(HASHES_MAX)),
            refusal_logged_s: AtomicI64::new(0),
        }))
    }

    /// True if every client needs a login.
    pub fn is_secure(&self) -> bool {
        let AccessSettings { is_secure, is_secure_with_rules, .. } = self.0.settings;
        is_secure || (is_secure_with_rules && self.directory().access().has_rules())
    }

    pub(crate) fn check_accepts_anonymous(&self) -> Result<(), ApiError> {
        let message = if self.0.settings.is_secure {
            "this node needs a login; use `pyralog login`, or send a password or a token"
        } else if self.is_secure() {
            "this node needs a login, because its cluster has rules; use `pyralog login`, or start it with --insecure"
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::Unauthenticated, message))
    }

    pub(crate) fn directory(&self) -> Arc<Directory> {
        self.0.hub.directory()
    }

    /// The cookie and the certificates.
    pub fn trust(&self) -> Option<&Trust> {
        self.0.settings.trust.as_ref()
    }

    /// The current users, rules and quotas.
    pub fn state(&self) -> Arc<AccessState> {
        Arc::clone(self.0.hub.directory().access())
    }

    /// Earlier releases refuse a token with the subject of a certificate. While one of them runs, a token has the subject
    /// only if a rule names it.
    pub(crate) fn is_subject_in_tokens(&self, subject: &str) -> bool {
        self.supports(FeatureLevel::CERTIFICATE_SUBJECTS)
            || self.state().rules().any(|it| it.principal.strip_prefix("User:") == Some(subject))
    }

    /// True if all nodes run a release with this level.
    pub(crate) fn supports(&self, level: FeatureLevel) -> bool {
        self.0.hub.directory().supported_level() >= level
    }

    /// The generation of a password in the tokens of this cluster. A restored cluster may have the same cookie, and counts
    /// generations from the start again. The upper half of the result comes from the cluster's id.
    pub(crate) fn generation_in_tokens(&self, generation: u64) -> u64 {
        let cluster = self.0.hub.directory().cluster().map_or(0, |id| id.0 as u64);
        if generation == 0 { 0 } else { generation | cluster << 32 }
    }

    pub(crate) fn is_revoked(&self, id: u64) -> bool {
        self.0.hub.directory().revocations().contains_key(&id)
    }

    /// False while nobody has used logins. Such a node writes no audit log, and ignores unknown credentials.
    pub fn is_in_use(&self) -> bool {
        self.is_secure() || self.0.hub.directory().access().is_used()
    }

    /// A node that starts has the users and rules from when it stopped. Logins wait for the current ones.
    pub(crate) async fn wait_for_rules(&self) -> Result<(), ApiError> {
        timeout(RULES_TIMEOUT, self.0.hub.wait_until_caught_up()).await.map_err(|_| {
            let message = "the node is starting, and does not have the current users and rules yet";
            ApiError::new(ErrorCode::Unavailable, message)
        })
    }

    /// A token of admin may have been revoked too. But admin must be able to examine a node that cannot join its cluster.
    pub(crate) async fn wait_once_for_rules(&self) {
        let deadline = *self.0.admin_deadline.get_or_init(|| Instant::now() + RULES_TIMEOUT);
        let _ = timeout_at(deadline, self.0.hub.wait_until_caught_up()).await;
    }

    pub(crate) fn cookie(&self) -> Cookie {
        let own = || self.0.own_cookie.get_or_init(|| Cookie::random(&*self.0.entropy)).clone();
        self.trust().map_or_else(own, Trust::cookie)
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.0.clock.wall().0
    }

    /// The jobs that reload files and write the audit log. A node without logs audits to its own log.
    pub fn children(&self, shen: Option<Shen>) -> [ChildSpec; 2] {
        [reload_child(self, shen.clone()), audit_child(self, shen)]
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("is_secure", &self.is_secure()).finish_non_exhaustive()
    }
}

/// No change of the guarded values can panic halfway.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
