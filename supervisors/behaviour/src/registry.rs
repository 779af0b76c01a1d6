//! The children of one supervisor, as others may see them.
//!
//! Only the supervisor writes its registry. Children read it to find their siblings, and
//! listings of the tree read it, so neither has to wait for a busy supervisor. Registries
//! form a tree: an entry of a child supervisor holds that supervisor's registry, and each
//! registry has a weak reference to its parent.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use ractor::ActorCell;

use crate::restart_logic::ChildPhase;
use crate::spec::ObserveFn;
use crate::{ChildSpec, Restart, RestartStrategy, Vitals};

pub(crate) struct ChildRegistry {
    pub(crate) path: String,
    pub(crate) strategy: OnceLock<RestartStrategy>,
    /// The parent's registry and the position of this supervisor in it.
    parent: Option<(Weak<ChildRegistry>, u64)>,
    children: Mutex<Children>,
}

#[derive(Default)]
struct Children {
    /// By position, which is the start order.
    entries: BTreeMap<u64, ChildEntry>,
    positions: HashMap<String, u64>,
}

#[derive(Clone)]
pub(crate) struct ChildEntry {
    pub(crate) id: String,
    pub(crate) path: Arc<str>,
    pub(crate) kind: &'static str,
    pub(crate) is_supervisor: bool,
    pub(crate) restart: Restart,
    pub(crate) phase: ChildPhase,
    pub(crate) restarts: u64,
    pub(crate) generation: u64,
    pub(crate) last_error: Option<String>,
    pub(crate) vitals: Vitals,
    pub(crate) cell: Option<ActorCell>,
    /// True if an operator has ended this run.
    pub(crate) is_restart_requested: Arc<AtomicBool>,
    pub(crate) observe: Option<ObserveFn>,
    /// The child's own registry, when it is a supervisor.
    pub(crate) registry: Option<Arc<ChildRegistry>>,
}

impl ChildRegistry {
    pub(crate) fn root(name: &str) -> Arc<ChildRegistry> {
        Arc::new(ChildRegistry::new(name.to_owned(), None))
    }

    /// The registry of the child supervisor at `position`.
    pub(crate) fn nested(
        self: &Arc<ChildRegistry>,
        position: u64,
        path: &str,
    ) -> Arc<ChildRegistry> {
        Arc::new(ChildRegistry::new(path.to_owned(), Some((Arc::downgrade(self), position))))
    }

    fn new(path: String, parent: Option<(Weak<ChildRegistry>, u64)>) -> ChildRegistry {
        ChildRegistry { path, strategy: OnceLock::new(), parent, children: Mutex::default() }
    }

    pub(crate) fn add(&self, position: u64, spec: &ChildSpec) {
        let entry = ChildEntry {
            id: spec.id.clone(),
            path: self.path_of(&spec.id).into(),
            kind: spec.kind,
            is_supervisor: spec.is_supervisor(),
            restart: spec.restart,
            phase: ChildPhase::Down,
            restarts: 0,
            generation: 0,
            last_error: None,
            vitals: Vitals::default(),
            cell: None,
            is_restart_requested: Arc::default(),
            observe: None,
            registry: None,
        };
        let mut children = self.children();
        children.positions.insert(spec.id.clone(), position);
        children.entries.insert(position, entry);
    }

    pub(crate) fn remove(&self, position: u64) {
        let mut children = self.children();
        if let Some(entry) = children.entries.remove(&position) {
            children.positions.remove(&entry.id);
        }
    }

    /// The path of the child with this id, whether or not it exists.
    pub(crate) fn path_of(&self, id: &str) -> String {
        format!("{}/{id}", self.path)
    }

    pub(crate) fn position_of(&self, id: &str) -> Option<u64> {
        self.children().positions.get(id).copied()
    }

    pub(crate) fn update<T>(
        &self,
        position: u64,
        update: impl FnOnce(&mut ChildEntry) -> T,
    ) -> Option<T> {
        self.children().entries.get_mut(&position).map(update)
    }

    pub(crate) fn entries(&self) -> Vec<ChildEntry> {
        self.children().entries.values().cloned().collect()
    }

    /// Finds the actor called `id` among the children before `position`, then among the
    /// earlier siblings of this supervisor, and so on up the tree.
    pub(crate) fn find_before(
        self: &Arc<ChildRegistry>,
        position: u64,
        id: &str,
    ) -> Option<ActorCell> {
        let (mut registry, mut position) = (self.clone(), position);
        loop {
            if let Some(entry) = registry.resolve(id, position) {
                return entry.cell;
            }
            let (parent, own_position) = registry.parent.as_ref()?;
            (position, registry) = (*own_position, parent.upgrade()?);
        }
    }

    /// The entry at a path relative to this supervisor, such as `store/committer`.
    pub(crate) fn find(&self, relative: &str) -> Option<ChildEntry> {
        self.resolve(relative, u64::MAX)
    }

    /// An id may contain slashes, so this tries every slash as the end of the first id.
    fn resolve(&self, relative: &str, before: u64) -> Option<ChildEntry> {
        if let Some(entry) = self.entry(relative, before) {
            return Some(entry);
        }
        relative.match_indices('/').find_map(|(slash, _)| {
            let nested = self.entry(&relative[..slash], before)?.registry?;
            nested.resolve(&relative[slash + 1..], u64::MAX)
        })
    }

    fn entry(&self, id: &str, before: u64) -> Option<ChildEntry> {
        let children = self.children();
        let position = children.positions.get(id).filter(|position| **position < before)?;
        children.entries.get(position).cloned()
    }

    fn children(&self) -> MutexGuard<'_, Children> {
        self.children.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
