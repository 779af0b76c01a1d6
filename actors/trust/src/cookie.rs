//! The cookie: the shared secret of a cluster, 256 random bits in a file on every node.
//!
//! ```text
//!   HEX             the cookie that signs: 64 hexadecimal digits
//!   next HEX        during a rotation, this line or `previous HEX`: a cookie that is accepted too
//!   session HEX     from the first rotation on: the cookie of ractor_cluster, which never changes
//! ```
//!
//! Only its owner may read the file. No secret appears in debug output or errors.

use aws_lc_rs::{hkdf, hmac};
use pyralog_env::Entropy;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// More than the longest valid file.
const READ_BYTES_MAX: u64 = 512;

/// One secret of a cookie file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Secret([u8; 32]);

/// The shared secret of a cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct Cookie {
    pub(crate) signing: Secret,
    /// The step of the rotation, and the cookie that is accepted too.
    other: Option<(RotationStep, Secret)>,
    session: Option<Secret>,
}

/// The steps of a rotation. All nodes must have one before any node gets the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RotationStep {
    /// The old cookie signs, and the new one is accepted too.
    Added,
    /// The new cookie signs, and the old one is accepted too.
    Swapped,
    /// Only the new cookie is left.
    Removed,
}

/// Why there is no cookie.
#[derive(Debug, thiserror::Error)]
pub enum CookieError {
    /// The file could not be read or created.
    #[error(
        "the cookie file {path} cannot be used: {reason}; make it readable for this user or name another with --cookie-file"
    )]
    Io {
        /// The path of the file.
        path: PathBuf,
        /// The error of the operating system.
        reason: io::Error,
    },
    /// Other users can read or change the file.
    #[error(
        "the cookie file {path} is open to other users (mode {mode:o}): every user that can read it can join the cluster; run `chmod 600 {path}`, and make a new one if it may have been read"
    )]
    Open {
        /// The path of the file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file does not contain 64 hexadecimal digits.
    #[error(
        "the cookie file {path} does not hold 64 hexadecimal digits: copy it from another node, or remove it so that a new one is made"
    )]
    Malformed {
        /// The path of the file.
        path: PathBuf,
    },
    /// The file has a second cookie, but no `session` line.
    #[error(
        "the cookie file {path} has lines that `pyralog cookie rotate` has not written: copy it from another node"
    )]
    Rotation {
        /// The path of the file.
        path: PathBuf,
    },
}

impl Secret {
    fn random(entropy: &dyn Entropy) -> Secret {
        let mut secret = [0; 32];
        entropy.fill(&mut secret);
        Secret(secret)
    }

    /// A key for the purpose that `label` names. It reveals nothing about the secret or other keys.
    pub(crate) fn derive(&self, label: &[&[u8]]) -> [u8; 32] {
        let (mut key, secret) = ([0; 32], hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&self.0));
        secret
            .expand(label, hkdf::HKDF_SHA256)
            .and_then(|output| output.fill(&mut key))
            .expect("32 bytes are valid");
        key
    }

    fn key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &self.0)
    }

    /// Random bytes have one of these properties in fewer than one of a billion cases.
    fn is_plainly_not_random(&self) -> bool {
        let distinct = |bytes: &mut dyn Iterator<Item = u8>| bytes.collect::<BTreeSet<_>>().len();
        distinct(&mut self.0.iter().copied()) < 19
            || distinct(&mut self.0.windows(2).map(|pair| pair[1].wrapping_sub(pair[0]))) < 18
            || self.0.iter().all(|byte| (b' '..=b'~').contains(byte) || *byte == b'\n')
            || self.hex().bytes().all(|digit| digit.is_ascii_digit())
    }

    fn hex(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn from_hex(digits: &str) -> Option<Secret> {
        let mut secret = [0; 32];
        let (pairs, digit) =
            (digits.as_bytes().as_chunks::<2>().0.iter(), |c: u8| char::from(c).to_digit(16));
        for (byte, pair) in secret.iter_mut().zip(pairs) {
            *byte = u8::try_from(digit(pair[0])? * 16 + digit(pair[1])?).ok()?;
        }
        (digits.len() == 2 * secret.len()).then_some(Secret(secret))
    }
}

impl Cookie {
    /// A cookie from its bytes, without a file.
    pub fn from_bytes(secret: [u8; 32]) -> Cookie {
        Cookie { signing: Secret(secret), other: None, session: None }
    }

    /// A new cookie, without a file.
    pub fn random(entropy: &dyn Entropy) -> Cookie {
        Cookie::from_bytes(Secret::random(entropy).0)
    }

    /// `$XDG_STATE_HOME/pyralog/cookie`, else `~/.local/state/pyralog/cookie`;
    /// `None` without a home directory.
    pub fn default_path() -> Option<PathBuf> {
        Some(pyralog_env::state_directory()?.join("cookie"))
    }

    /// Reads the cookie in the file at `path`.
    pub fn read(path: &Path) -> Result<Cookie, CookieError> {
        let io = |reason| CookieError::Io { path: path.to_owned(), reason };
        let file = File::open(path).map_err(io)?;
        let mode = file.metadata().map_err(io)?.permissions().mode() & 0o7777;
        if mode & 0o077 != 0 {
            return Err(CookieError::Open { path: path.to_owned(), mode });
        }
        let mut bytes = Vec::new();
        file.take(READ_BYTES_MAX).read_to_end(&mut bytes).map_err(io)?;
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let signing = lines.next().and_then(Secret::from_hex);
        let signing = signing.ok_or_else(|| CookieError::Malformed { path: path.to_owned() })?;
        Cookie::with_lines(signing, &lines.collect::<Vec<_>>())
            .ok_or_else(|| CookieError::Rotation { path: path.to_owned() })
    }

    fn with_lines(signing: Secret, lines: &[&str]) -> Option<Cookie> {
        let labelled = |line: &str, label| Secret::from_hex(line.strip_prefix(label)?);
        let other = match lines {
            [] => return Some(Cookie::from_bytes(signing.0)),
            [_] => None,
            [line, _] => Some(match labelled(line, "next ") {
                Some(next) => (RotationStep::Added, next),
                None => (RotationStep::Swapped, labelled(line, "previous ")?),
            }),
            _ => return None,
        };
        Some(Cookie { signing, other, session: Some(labelled(lines.last()?, "session ")?) })
    }

    /// Reads the cookie at `path`. If there is none, creates it first. Two processes that do
    /// this at the same time get the same cookie.
    pub fn read_or_create(path: &Path, entropy: &dyn Entropy) -> Result<Cookie, CookieError> {
        match Cookie::read(path) {
            Err(CookieError::Io { reason, .. }) if reason.kind() == io::ErrorKind::NotFound => {
                // A link does not replace the cookie of another process.
                let link = |temporary: &Path| match fs::hard_link(temporary, path) {
                    Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
                    _ => fs::remove_file(temporary),
                };
                Cookie::random(entropy).write(path, entropy, link)?;
                Cookie::read(path)
            }
            read => read,
        }
    }

    /// Takes the next step of a rotation in the file at `path`.
    pub fn rotate(path: &Path, entropy: &dyn Entropy) -> Result<RotationStep, CookieError> {
        let old = Cookie::read(path)?;
        let (signing, other) = match old.other {
            None => (old.signing, Some((RotationStep::Added, Secret::random(entropy)))),
            Some((RotationStep::Added, next)) => (next, Some((RotationStep::Swapped, old.signing))),
            Some(_) => (old.signing, None),
        };
        // The user of a node must still own the file after root has rotated it.
        let replace = |temporary: &Path| {
            let owner = fs::metadata(path)?;
            fchown(File::open(temporary)?, Some(owner.uid()), None)?;
            fs::rename(temporary, path)
        };
        Cookie { signing, other, session: Some(old.session_secret()) }
            .write(path, entropy, replace)?;
        Ok(other.map_or(RotationStep::Removed, |(step, _)| step))
    }

    /// Writes a temporary file, which `publish` moves to `path`. So no process reads an incomplete cookie.
    fn write(
        &self,
        path: &Path,
        entropy: &dyn Entropy,
        publish: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<(), CookieError> {
        let other = self.other.map(|(step, secret)| {
            (if step == RotationStep::Added { "next " } else { "previous " }, secret)
        });
        let lines =
            [Some(("", self.signing)), other, self.session.map(|secret| ("session ", secret))];
        let text: String = lines
            .iter()
            .flatten()
            .map(|(label, secret)| format!("{label}{}\n", secret.hex()))
            .collect();
        let temporary = path.with_extension(format!("draft-{:016x}", entropy.next_u64()));
        let write = || {
            if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
                DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
            }
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            publish(&temporary)
        };
        write().map_err(|reason| {
            // The file may not have been created.
            let _ = fs::remove_file(&temporary);
            CookieError::Io { path: path.to_owned(), reason }
        })
    }

    /// True if a person has chosen a secret of the file, as far as its bytes show that.
    pub fn is_plainly_not_random(&self) -> bool {
        self.secrets().any(Secret::is_plainly_not_random)
    }

    /// The cookie of ractor_cluster, which must be equal on all nodes and cannot change while one runs. It
    /// protects nothing, because a link has proven the cookie before its session begins.
    pub fn session_cookie(&self) -> String {
        self.session_secret().hex()
    }

    fn session_secret(&self) -> Secret {
        self.session.unwrap_or_else(|| Secret(self.prove(b"pyralog ractor_cluster cookie")))
    }

    /// The HMAC-SHA-256 of a message with the cookie that signs.
    pub fn prove(&self, message: &[u8]) -> [u8; 32] {
        hmac::sign(&self.signing.key(), message).as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    /// True if an accepted cookie has made the proof. The comparison takes constant time.
    pub fn accepts(&self, message: &[u8], proof: &[u8]) -> bool {
        self.secrets().any(|secret| hmac::verify(&secret.key(), message, proof).is_ok())
    }

    /// True if it accepts all secrets that `other` accepts.
    pub fn accepts_all_of(&self, other: &Cookie) -> bool {
        other.secrets().all(|secret| self.secrets().any(|own| own == secret))
    }

    /// A key for the purpose that the parts of `label` name together.
    pub fn derive(&self, label: &[&[u8]]) -> [u8; 32] {
        self.signing.derive(label)
    }

    /// The accepted secrets. The first one signs.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &Secret> {
        [&self.signing].into_iter().chain(self.other.as_ref().map(|(_, secret)| secret))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::RealEntropy;

    #[test]
    fn a_cookie_is_created_once_and_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("state/pyralog/cookie");
        let made = Cookie::read_or_create(&path, &RealEntropy).unwrap();
        let read = Cookie::read_or_create(&path, &RealEntropy).unwrap();
        assert!(made == read);
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read(&path).unwrap().len(), 65);
        assert_eq!(
            fs::read_dir(path.parent().unwrap()).unwrap().count(),
            1,
            "the temporary file is removed"
        );
    }

    #[test]
    fn concurrent_creators_get_the_same_cookie() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cookie");
        let make = || Cookie::read_or_create(&path, &RealEntropy).unwrap();
        let cookies: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..8).map(|_| scope.spawn(make)).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert!(cookies.iter().all(|cookie| *cookie == cookies[0]));
    }

    #[test]
    fn a_file_that_other_users_can_read_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cookie");
        Cookie::read_or_create(&path, &RealEntropy).unwrap();
        for mode in [0o640, 0o604, 0o660, 0o601] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            assert!(matches!(Cookie::read(&path), Err(CookieError::Open { .. })), "{mode:o}");
        }
    }

    #[test]
    fn the_error_of_a_malformed_cookie_does_not_contain_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cookie");
        for text in ["", "abc\n", &"g".repeat(64), &"a".repeat(65), &"a".repeat(1 << 20)] {
            let _ = fs::remove_file(&path);
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).unwrap();
            file.write_all(text.as_bytes()).unwrap();
            let error = Cookie::read(&path).err().unwrap();
            assert!(matches!(error, CookieError::Malformed { .. }));
            assert!(text.is_empty() || !error.to_string().contains(text.trim()));
        }
    }

    #[test]
    fn each_step_of_a_rotation_agrees_with_the_one_before() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cookie");
        let first = Cookie::read_or_create(&path, &RealEntropy).unwrap();
        let mut before = first.clone();
        for step in [RotationStep::Added, RotationStep::Swapped, RotationStep::Removed] {
            assert_eq!(Cookie::rotate(&path, &RealEntropy).unwrap(), step);
            let after = Cookie::read(&path).unwrap();
            assert!(
                after.accepts(b"m", &before.prove(b"m"))
                    && before.accepts(b"m", &after.prove(b"m"))
            );
            assert_eq!(after.session_cookie(), first.session_cookie());
            before = after;
        }
        assert!(!before.accepts(b"m", &first.prove(b"m")));
        fs::write(&path, format!("{0}\n{0}\n", first.signing.hex())).unwrap();
        assert!(matches!(Cookie::read(&path), Err(CookieError::Rotation { .. })));
    }

    #[test]
    fn cookies_that_a_person_has_chosen_are_recognised() {
        let chosen = [
            Secret([0; 32]),
            Secret::from_hex(&"0123456789abcdef".repeat(4)).unwrap(),
            Secret(std::array::from_fn(|at| at as u8)),
            Secret(*b"The quick brown fox jumps over 1"),
            Secret::from_hex("3141592653589793238462643383279502884197169399375105820974944592")
                .unwrap(),
        ];
        assert!(chosen.iter().all(Secret::is_plainly_not_random));
        assert!(!(0..10_000).any(|_| Cookie::random(&RealEntropy).is_plainly_not_random()));
    }
}
