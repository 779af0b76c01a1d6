//! Keeps local ports for child processes.
//!
//! While a child does not listen, the system could give its port to another process. A socket that is bound but does not
//! listen prevents that. Linux lets the child listen beside it, because both set `SO_REUSEADDR`.

use std::io;
use std::net::Ipv4Addr;
use tokio::net::TcpSocket;

/// The ports stay reserved until this is dropped.
#[derive(Debug, Default)]
pub struct ReservedPorts(Vec<TcpSocket>);

impl ReservedPorts {
    /// Reserves this port of 127.0.0.1, or any free one for 0. Returns the address.
    pub fn reserve(&mut self, port: u16) -> io::Result<String> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        let address = socket.local_addr()?;
        self.0.push(socket);
        Ok(address.to_string())
    }

    /// Call this before the children start. Other systems than Linux need the ports to be free.
    pub fn allow_listeners(&mut self) {
        if !cfg!(target_os = "linux") {
            self.0.clear();
        }
    }
}
