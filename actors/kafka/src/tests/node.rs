//! The parts of a node that the listener uses.

use pyralog_access::Access;
use pyralog_behaviour::ChildSpec;
use pyralog_env::{RealClock, RealEntropy};
use pyralog_groups::{GroupSettings, Groups, TransactionSettings, Transactions, groups_child};
use pyralog_shares::{ShareArguments, Shares};
use pyralog_shen::Shen;
use pyralog_shen::test_node::TestMachine;
use std::sync::Arc;
use std::time::Duration;

pub const ORPHAN_CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub fn machine() -> TestMachine {
    let mut machine = TestMachine::new(7);
    machine.settings.default_partitions = 5;
    (machine.log_options.wal_file_bytes, machine.log_options.wal_files_max) = (1 << 20, 8);
    machine
}

/// The children that must start before the listener.
pub fn children(shen: &Shen) -> (Vec<ChildSpec>, Groups, Shares) {
    // Without the delay for further members the tests are faster.
    let settings = GroupSettings {
        initial_rebalance_delay: Duration::ZERO,
        transactions: TransactionSettings {
            check_interval: ORPHAN_CHECK_INTERVAL,
            ..Default::default()
        },
        ..GroupSettings::default()
    };
    let (clock, entropy) = (Arc::new(RealClock::default()), Arc::new(RealEntropy));
    let groups = Groups::new(shen.clone(), clock.clone(), entropy.clone(), settings);
    let shares = Shares::new(ShareArguments {
        shen: shen.clone(),
        groups: groups.clone(),
        access: open_access(),
        clock,
        entropy,
        memory_bytes: 1 << 20,
    });
    (
        vec![groups_child(&groups), Transactions::new(&groups, shen).child(), shares.child()],
        groups,
        shares,
    )
}

/// Accepts every client.
pub fn open_access() -> Access {
    let (clock, entropy) = (Arc::new(RealClock::default()), Arc::new(RealEntropy));
    Access::new(Default::default(), Default::default(), clock, entropy)
}
