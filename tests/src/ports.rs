//! Finds free ports for nodes that restart on the same port.
//!
//! The ports are below the range of local ports for outgoing connections. Otherwise the system
//! could give a client the port of a stopped node, and the client could even connect to itself.
//!
//! The port of a stopped node looks free to other test processes. So each process reserves blocks
//! of ports, and uses only these.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;

const FIRST: u16 = 12_000;
const BLOCKS: u16 = 180;
const BLOCK_PORTS: u16 = 100;

/// The reserved ports that this process has not used yet.
static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);

/// A free port that was not returned before, here or in another running process.
///
/// # Panics
/// All blocks are reserved.
pub fn free() -> u16 {
    let mut unused = UNUSED.lock().unwrap();
    loop {
        match unused.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()) {
            Some(port) => return port,
            None => *unused = reserve_block(),
        }
    }
}

/// A reservation is an abstract Unix socket. Only one process can bind its name, and the kernel
/// releases the name when that process ends.
fn reserve_block() -> Range<u16> {
    if crate::launcher::is_simulated() {
        // A simulation has all ports to itself.
        return FIRST..FIRST + BLOCKS * BLOCK_PORTS;
    }
    // Consecutive tests start at different blocks, in case a node outlives its test.
    let start = (std::process::id() % u32::from(BLOCKS)) as u16;
    for block in (start..BLOCKS).chain(0..start) {
        let first = FIRST + block * BLOCK_PORTS;
        let name = SocketAddr::from_abstract_name(format!("pyralog-test-ports-{first}"));
        if let Ok(reservation) = UnixDatagram::bind_addr(&name.expect("the name is short")) {
            std::mem::forget(reservation);
            return first..first + BLOCK_PORTS;
        }
    }
    panic!("running tests have reserved all {BLOCKS} blocks of ports");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_reserved_only_once() {
        assert_ne!(reserve_block(), reserve_block());
    }
}
