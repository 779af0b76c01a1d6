//! A network namespace for each node, as if each had its own machine. Traffic between two nodes
//! can be cut in one direction or in both.
//!
//! ```text
//!  this process ─ bridge ─┬─ veth ─ host 0     A cut is an nftables rule in the namespace
//!      10.N.0.254         ├─ veth ─ host 1     of the receiver. It drops packets by the
//!                         └─ …                 address of the sender.
//! ```
//!
//! A host can also lose all packets that it receives or sends, those of clients included.
//!
//! This requires root and some tools, so the tests are ignored unless `.ci/test` runs them.

use crate::node::NodePlan;
use anyhow::{Context, Result, bail};
use std::fmt::Display;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

/// Network namespaces. Dropping this removes them.
#[derive(Debug)]
pub struct NetworkHosts {
    /// Distinguishes tests that run at the same time. It is a part of every address.
    number: u8,
    count: usize,
}

impl NetworkHosts {
    /// Creates connected hosts.
    ///
    /// # Errors
    /// Root, `ip` or `nft` is missing. The message says which.
    pub fn new(count: usize) -> Result<NetworkHosts> {
        remove_leftovers()?;
        let hosts = NetworkHosts { number: add_bridge()?, count };
        let bridge = hosts.bridge();
        run(&format!("ip address add {}/24 dev {bridge}", hosts.address(253)))?;
        run(&format!("ip link set {bridge} up"))?;
        for at in 0..count {
            hosts.attach(at)?;
        }
        Ok(hosts)
    }

    fn attach(&self, at: usize) -> Result<()> {
        let (name, outer) = (self.name(at), device_name(&self.bridge(), at));
        run(&format!("ip netns add {name}"))?;
        run(&format!("ip link add {outer} type veth peer name eth0 netns {name}"))?;
        run(&format!("ip link set {outer} master {} up", self.bridge()))?;
        let inside = format!("ip -n {name}");
        run(&format!("{inside} address add {}/24 dev eth0", self.address(at)))?;
        run(&format!("{inside} link set eth0 up"))?;
        run(&format!("{inside} link set lo up"))?;
        self.filter(at, "add table ip cuts")?;
        self.filter(at, "add chain ip cuts heard { type filter hook input priority 0 ; }")?;
        self.filter(at, "add chain ip cuts sent { type filter hook output priority 0 ; }")
    }

    /// Changes a plan so that the node runs on this host. Its ports are reachable from other
    /// hosts, so the node needs `--insecure`.
    pub fn configure(&self, at: usize, plan: NodePlan) -> NodePlan {
        let launcher = ["ip", "netns", "exec", &self.name(at)].map(str::to_owned).into();
        NodePlan { host: self.address(at), launcher, ..plan }.argument("--insecure")
    }

    /// Drops all packets from `other` to `deaf`. The other direction still works.
    pub fn cut(&self, deaf: usize, other: usize) -> Result<()> {
        self.filter(deaf, &format!("add rule ip cuts heard ip saddr {} drop", self.address(other)))
    }

    /// Drops all packets that come to a host, also those of clients.
    pub fn drop_received(&self, at: usize) -> Result<()> {
        self.filter(at, "add rule ip cuts heard iifname eth0 drop")
    }

    /// Drops all packets that a host sends, also those to clients.
    pub fn drop_sent(&self, at: usize) -> Result<()> {
        self.filter(at, "add rule ip cuts sent oifname eth0 drop")
    }

    /// Removes all cuts.
    pub fn heal(&self) -> Result<()> {
        (0..self.count).try_for_each(|at| {
            self.filter(at, "flush chain ip cuts heard")?;
            self.filter(at, "flush chain ip cuts sent")
        })
    }

    fn filter(&self, at: usize, rule: &str) -> Result<()> {
        run(&format!("ip netns exec {} nft {rule}", self.name(at)))
    }

    fn bridge(&self) -> String {
        format!("pyralog{}", self.number)
    }

    /// The name contains the process id. If the process is killed, a later run can remove the
    /// namespace.
    fn name(&self, at: usize) -> String {
        format!("{}-{}-{at}", self.bridge(), std::process::id())
    }

    fn address(&self, at: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, self.number, 0, at as u8 + 1)
    }
}

impl Drop for NetworkHosts {
    fn drop(&mut self) {
        for at in 0..self.count {
            let _ = remove_host(&self.name(at), &device_name(&self.bridge(), at));
        }
        let _ = run(&format!("ip link delete {}", self.bridge()));
    }
}

/// The device that connects a host to its bridge.
fn device_name(bridge: &str, at: impl Display) -> String {
    format!("{bridge}-{at}")
}

/// The kernel removes the devices of a deleted namespace only later. The next host may need the name at once.
fn remove_host(namespace: &str, device: &str) -> Result<()> {
    // The device may not exist.
    let _ = run(&format!("ip link delete {device}"));
    run(&format!("ip netns delete {namespace}"))
}

/// Removes the namespaces of killed processes.
fn remove_leftovers() -> Result<()> {
    let listed = Command::new("ip").args(["netns", "list"]).output();
    let listed = listed.context("`ip` is not installed: `apt-get install iproute2`")?;
    for line in String::from_utf8_lossy(&listed.stdout).lines() {
        let name = line.split(' ').next().unwrap_or_default();
        let [bridge, process, at] = name.split('-').collect::<Vec<_>>()[..] else { continue };
        if bridge.starts_with("pyralog") && !Path::new("/proc").join(process).exists() {
            remove_host(name, &device_name(bridge, at))?;
            // The bridge may be gone already.
            let _ = run(&format!("ip link delete {bridge}"));
        }
    }
    Ok(())
}

/// Checks that hosts can be created.
///
/// # Panics
/// With the reason, if they cannot.
pub fn require_hosts() {
    assert!(rustix::process::geteuid().is_root(), "this test needs root for network namespaces");
    if let Err(error) = NetworkHosts::new(1) {
        panic!("this test needs network namespaces (iproute2, nftables): {error:#}");
    }
}

/// Creates the bridge of a number whose addresses are not in use on this machine. If two tests
/// choose the same number, only one of them can create its bridge.
fn add_bridge() -> Result<u8> {
    let taken = Command::new("ip").args(["-o", "address"]).output();
    let taken = taken.context("`ip` is not installed: `apt-get install iproute2`")?;
    let taken = String::from_utf8_lossy(&taken.stdout).into_owned();
    let start = std::process::id() as u8;
    let free = (0..=u8::MAX).map(|turn| start.wrapping_add(turn));
    let is_free = |number: &u8| !taken.contains(&format!(" 10.{number}."));
    for number in free.filter(is_free) {
        match run(&format!("ip link add pyralog{number} type bridge")) {
            Err(error) if error.to_string().contains("File exists") => {}
            added => return added.map(|()| number),
        }
    }
    bail!("every network 10.N is in use")
}

/// Runs a command. Its words are separated by spaces.
fn run(line: &str) -> Result<()> {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    let output = command.args(words).output().with_context(|| line.to_owned())?;
    if !output.status.success() {
        bail!("{line}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}
