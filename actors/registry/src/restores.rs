//! Says when a restored cluster needs its operator's confirmation before it gives out schema ids.

use crate::registry::Registry;
use pyralog_model::CounterNumber;
use pyralog_schemas::RegistryState;

pub(crate) const UNCONFIRMED_RESTORE: &str = "this cluster was restored, and cannot know all schema ids that were given out \
    after its backup. Restart the clients that have run since then, and run `pyralog schema adopt`";

impl Registry {
    /// A number that grows with each restore of the cluster, from a bucket or from archives. It is 0 without one.
    pub(crate) fn last_restore(&self) -> u64 {
        self.shen.view().directory().counter_floor(CounterNumber::EPOCHS)
    }

    /// Restores from a bucket claim their ids there. Restores from archives may have different buckets, or none.
    pub(crate) fn awaits_confirmation(&self, state: &RegistryState) -> bool {
        let (view, restore) = (self.shen.view(), self.last_restore());
        let bucket_restore =
            view.directory().counter_floor(CounterNumber::EPOCHS_AT_BUCKET_RESTORE);
        let can_claim = restore == bucket_restore && view.tier().is_ok();
        restore > 0 && !can_claim && restore != state.restore_at_last_skip()
    }
}
