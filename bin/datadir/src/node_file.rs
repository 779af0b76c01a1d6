//! `node.toml`: the identity of a data directory.
//!
//! ```toml
//! format_version = 6
//! cluster_id = "0123…"   # 128 random bits, created with the cluster;
//!                        # absent until the node has joined a cluster
//! name = "pyramid-1"     # name of the node
//! number = 1             # number of the node; absent until it is registered
//! store_id = "4567…"     # 128 random bits, created with this directory
//! # The node has not crashed since start 9.
//! boot = 12              # incremented durably at each start
//! clean = false          # true between a clean shutdown and the next start
//! start_tokens = ["89…"] # secrets that distinguish this directory from a copy:
//!                        # the last accepted one, and all tokens sent after it
//! file_identity = "ab…/12/34…"
//!                        # identity of this file in the file system, which differs
//!                        # for a copy; empty until the cluster has accepted a start
//! [storage]              # further journals and disks, if there are any: see `disk_table`
//! checksum = "89abcdef"  # CRC-32C of all lines above
//! ```
//!
//! Version 6 says that the cluster has feature level 2. Until then a node writes version 5, which has
//! the same fields. Version 4 has no `file_identity` and no checksum. No release wrote an earlier version.
//!
//! The file is replaced atomically: a new file is written and synced, renamed over the old one,
//! and the directory is synced. After a power failure either the old or the new file exists.

use super::{DataDirectoryError, DiskTable, ExpectedIdentity, checked_file};
use pyralog_directory::{FeatureLevel, Roles};
use pyralog_env::{Disk, Entropy, file_identity};
use pyralog_model::{BootNumber, ClusterId, NodeNumber, StartToken, StoreId};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The newest version that this program can read.
pub const FORMAT_VERSION: u32 = format_version(FeatureLevel::LATEST);

/// The version of a data directory in a cluster with this feature level.
pub(super) const fn format_version(level: FeatureLevel) -> u32 {
    4 + level.0 as u32
}

pub(super) const NAME: &str = "node.toml";
/// Earlier releases refuse an unknown field. They accept a comment, and their start removes it.
const EPOCH_FLOORS_LINE: &str = "# The last start has kept pyramid/epoch-floors current.";
/// Begins the comment with `intact_since`.
const INTACT_SINCE_PREFIX: &str = "# The node has not crashed since start ";

/// Maximum number of unanswered start tokens.
const START_TOKENS_MAX: usize = 16;

/// The contents of `node.toml`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFile {
    /// The version that is written. It never decreases.
    pub format_version: u32,
    /// The cluster, once the node has created or joined one.
    pub cluster: Option<ClusterId>,
    /// Name of the node.
    pub name: String,
    /// Number of the node, once it is registered.
    pub number: Option<NodeNumber>,
    /// The id of the data directory.
    pub store: StoreId,
    /// Number of starts.
    pub boot: BootNumber,
    /// The last start that followed a crash, or found the directory to be a copy. The files may have gone back before
    /// it. 0 if there was none.
    pub intact_since: BootNumber,
    /// True between a clean shutdown and the next start.
    pub clean: bool,
    /// The last token that the cluster accepted, and all tokens sent after it.
    pub start_tokens: Vec<StartToken>,
    /// True if the cluster has accepted a start from this directory, and it was neither copied nor
    /// restored since. `None` if an earlier version wrote the file.
    pub accepted_here: Option<bool>,
    /// The identity of the file from which this one was copied. It stays until the operator has said that the directory
    /// was moved, or the cluster has accepted a start.
    pub(super) copied_from: Option<String>,
    /// `None` for a node that has always had one journal.
    pub storage: Option<DiskTable>,
    /// False if the release that wrote the file does not know `pyramid/epoch-floors`.
    pub(super) knows_epoch_floors: bool,
}

/// The serialised form of the file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeToml {
    format_version: u32,
    cluster_id: Option<String>,
    name: String,
    number: Option<u32>,
    store_id: String,
    boot: u64,
    clean: bool,
    start_tokens: Vec<String>,
    file_identity: Option<String>,
    storage: Option<DiskTable>,
}

/// Parsed first, to distinguish newer formats from damage.
#[derive(Deserialize)]
struct VersionOnly {
    format_version: u32,
}

impl NodeFile {
    pub(super) fn create(expected: &ExpectedIdentity, entropy: &dyn Entropy) -> NodeFile {
        let cluster = match expected.cluster {
            None if expected.creates_cluster => Some(ClusterId(entropy.next_u128())),
            named => named,
        };
        let store = StoreId(entropy.next_u128());
        let name = expected.name.as_deref().map(|name| expand_name(name, store));
        NodeFile {
            format_version: format_version(FeatureLevel::FIRST),
            cluster,
            name: name.unwrap_or_else(|| default_name(expected.roles)),
            number: None,
            store,
            boot: BootNumber(0),
            intact_since: BootNumber(0),
            clean: true,
            start_tokens: Vec::new(),
            accepted_here: Some(false),
            copied_from: None,
            storage: None,
            knows_epoch_floors: true,
        }
    }

    /// Adds the token of the next start. Returns `drawn`, or if the list is full the last token.
    /// No token is ever removed, since the cluster may have accepted any of them without the node
    /// receiving the response.
    pub(super) fn add_start_token(&mut self, drawn: StartToken) -> StartToken {
        if let (Some(&last), START_TOKENS_MAX..) =
            (self.start_tokens.last(), self.start_tokens.len())
        {
            return last;
        }
        self.start_tokens.push(drawn);
        drawn
    }

    /// Checks the identity against the configuration. The name can be changed until the cluster
    /// has registered it, since a node whose name is taken must choose another one.
    pub(super) fn check_identity(
        mut self,
        dir: &Path,
        expected: &ExpectedIdentity,
    ) -> Result<NodeFile, DataDirectoryError> {
        // Earlier releases stored a name with placeholders as it was written.
        let name = expected.name.as_deref().filter(|name| *name != self.name);
        match name.map(|name| expand_name(name, self.store)) {
            Some(expected) if expected != self.name && self.number.is_some() => {
                let (path, found) = (dir.to_owned(), self.name);
                return Err(DataDirectoryError::OtherNode { path, found, expected });
            }
            Some(name) => self.name = name,
            None => {}
        }
        self.with_cluster(dir, expected.cluster)
    }

    /// Sets the cluster, if one is given. Fails if the node belongs to another cluster.
    pub(super) fn with_cluster(
        self,
        dir: &Path,
        cluster: Option<ClusterId>,
    ) -> Result<NodeFile, DataDirectoryError> {
        match (self.cluster, cluster) {
            (Some(found), Some(expected)) if found != expected => {
                Err(DataDirectoryError::OtherCluster { path: dir.to_owned(), found, expected })
            }
            (found, expected) => Ok(NodeFile { cluster: found.or(expected), ..self }),
        }
    }

    /// Reads the file in `dir`. Returns `None` if it does not exist.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<NodeFile>, DataDirectoryError> {
        let path = dir.join(NAME);
        let damaged = |reason: String| DataDirectoryError::Damaged { path: path.clone(), reason };
        let Some(text) = &checked_file::read(disk, &path)? else { return Ok(None) };
        let version: VersionOnly =
            toml::from_str(text).map_err(|error| damaged(error.message().to_owned()))?;
        if version.format_version > FORMAT_VERSION {
            return Err(DataDirectoryError::TooNew {
                path: dir.to_owned(),
                found: version.format_version,
                known: FORMAT_VERSION,
            });
        }
        let written: NodeToml =
            toml::from_str(text).map_err(|error| damaged(error.message().to_owned()))?;
        let identity = |_| damaged("an id is not 32 hexadecimal digits".into());
        let tokens = written.start_tokens.iter().map(|text| u128::from_str_radix(text, 16));
        let found = file_identity(&path).ok();
        let intact_since = text.lines().find_map(|line| {
            line.strip_prefix(INTACT_SINCE_PREFIX)?.strip_suffix('.')?.parse().ok()
        });
        Ok(Some(NodeFile {
            format_version: written.format_version.max(format_version(FeatureLevel::FIRST)),
            accepted_here: written.file_identity.as_ref().map(|it| Some(it) == found.as_ref()),
            copied_from: written
                .file_identity
                .filter(|stored| found.is_some_and(|found| is_other_file(stored, &found))),
            start_tokens: tokens
                .map(|token| token.map(StartToken))
                .collect::<Result<_, _>>()
                .map_err(identity)?,
            cluster: written.cluster_id.map(|id| id.parse()).transpose().map_err(identity)?,
            name: written.name,
            number: written.number.map(NodeNumber),
            store: written.store_id.parse().map_err(identity)?,
            boot: BootNumber(written.boot),
            intact_since: BootNumber(intact_since.unwrap_or(0)),
            clean: written.clean,
            storage: written.storage,
            knows_epoch_floors: text.contains(EPOCH_FLOORS_LINE),
        }))
    }

    /// Replaces the file in `dir`. The file is durable on return.
    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DataDirectoryError> {
        checked_file::replace(disk, dir, NAME, |next| self.text(next))
    }

    fn text(&self, next: &Path) -> String {
        // Renaming keeps the identity of the file. If it cannot be determined, the node counts as
        // copied and waits for the cluster at the next start.
        let identity = match self.accepted_here {
            Some(true) => file_identity(next).unwrap_or_default(),
            Some(false) | None => self.copied_from.clone().unwrap_or_default(),
        };
        let written = NodeToml {
            format_version: self.format_version,
            cluster_id: self.cluster.map(|id| id.to_string()),
            name: self.name.clone(),
            number: self.number.map(|number| number.0),
            store_id: self.store.to_string(),
            boot: self.boot.0,
            clean: self.clean,
            start_tokens: self.start_tokens.iter().map(|t| format!("{:032x}", t.0)).collect(),
            file_identity: Some(identity),
            storage: self.storage.clone(),
        };
        let text = toml::to_string(&written).expect("plain fields have a TOML form");
        let intact_since = match self.intact_since.0 {
            0 => String::new(),
            boot => format!("{INTACT_SINCE_PREFIX}{boot}.\n"),
        };
        // A required field follows the comments, so damage cannot hide a line unnoticed.
        text.replacen("\nboot = ", &format!("\n{EPOCH_FLOORS_LINE}\n{intact_since}boot = "), 1)
    }
}

/// True if two results of [`file_identity`] are those of different files. A container can get another machine id at each
/// start, and some file systems number their inodes anew, so the creation time decides if both have one.
pub(super) fn is_other_file(stored: &str, found: &str) -> bool {
    let [stored, found] = [stored, found].map(|identity| Vec::from_iter(identity.split('/')));
    match (&stored[..], &found[..]) {
        ([.., one, ""], [.., other, _]) | ([.., one, _], [.., other, ""]) => one != other,
        ([.., _, one], [.., _, other]) => one != other,
        _ => false,
    }
}

/// Replaces `{host}` and `{store}`. With `{store}`, a machine that has lost its disk returns under a new
/// name. Eight digits of the id are enough to tell its data directories apart.
fn expand_name(name: &str, store: StoreId) -> String {
    name.replace("{host}", &host_name()).replace("{store}", &store.to_string()[..8])
}

/// The default name: the host name. A Pyramid without the Obelisk role has a suffix, so that it
/// can share a host with an Obelisk.
fn default_name(roles: Roles) -> String {
    match roles {
        Roles { obelisk: false, pyramid: true } => format!("{}-pyramid", host_name()),
        _ => host_name(),
    }
}

/// The name of this machine, or `pyralog` if it has none.
pub fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "pyralog".into() } else { name }
}
