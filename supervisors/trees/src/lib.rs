//! The supervision tree of a node.
//!
//! ```text
//! pyralog               one_for_one
//! ├─ links              one_for_one    connections to other nodes
//! ├─ obelisk            rest_for_one                                      role obelisk
//! │  ├─ replica         worker         the Raft group of the Obelisks
//! │  ├─ council         worker         the membership of that group
//! │  ├─ directory       worker         sends changes of the directory to the Pyramids
//! │  ├─ arena           worker         counters in a mapped file
//! │  └─ services        one_for_one    allocates ids and values of leased counters
//! ├─ pharaoh            one_for_one    client of the Obelisks: ids, leased counters
//! ├─ messaging          one_for_all    messages to named actors of other nodes    role pyramid
//! ├─ pyramid            rest_for_one                                      role pyramid
//! │  ├─ store           worker         owns the storage threads and recovers the data directory
//! │  ├─ circles         dynamic        one Raft group for each set of stores with the same partitions
//! │  ├─ partitions      dynamic        one child per partition
//! │  ├─ coordination    rest_for_one
//! │  │  ├─ directory    worker         this node's copy of the directory: logs and settings
//! │  │  └─ reconciler   worker         starts and stops partitions
//! │  ├─ groups          one_for_one    coordinators of consumer groups
//! │  ├─ queries         worker         SQL
//! │  ├─ actors          one_for_one    the 16 shards of keyed and durable actors
//! │  ├─ programs        dynamic        one supervisor for each Batuta program
//! │  ├─ default-replicas worker        gives logs their replicas when the cluster grows
//! │  ├─ announcements   worker         tells readers of added partitions
//! │  ├─ tombstones      worker         tells compaction which keys have values in other partitions
//! │  ├─ planner         worker         repairs, drains and balances the cluster
//! │  ├─ transactions    one_for_one    ends transactions that a loss of data has left open
//! │  ├─ doors           one_for_one
//! │  │  ├─ kafka-connections  dynamic  one temporary child per connection
//! │  │  ├─ kafka        worker         accepts connections
//! │  │  ├─ postgres-connections  dynamic  one temporary child per connection
//! │  │  └─ postgres     worker         accepts connections
//! │  ├─ columns         one_for_one    builds column files, and publishes Iceberg tables
//! │  └─ backup          one_for_one    uploads and restores, if the node has a bucket
//! ├─ users              dynamic        the actors of an embedding program         role pyramid
//! ├─ access             worker         reloads the cookie and certificates
//! ├─ audit              worker         writes the audit log
//! └─ console            worker         HTTP
//! ```
//!
//! The tiers hold only handles of each other, and handles outlive their actors. So a failure in
//! one tier restarts nothing in the other. Within a tier, each child depends only on earlier
//! ones, and `rest_for_one` restarts exactly the children that depend on the failed one. The
//! reconciler starts after `partitions`, because it adds children there. So running partitions
//! survive a restart of `coordination`.

mod id_sources;
mod metrics;
mod node;
mod obelisk;
mod partition_actors;
mod program_sql;
mod pyramid;
mod share_rows;
mod users;

pub use node::{
    LocalObeliskSettings, NodeArguments, NodeInternals, NodeTree, start_node, start_node_with,
};
pub use pyramid::PyramidArguments;
pub use users::UserActors;
