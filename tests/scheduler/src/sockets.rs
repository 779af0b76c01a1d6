//! Replaces the functions of the C library for TCP.
//!
//! A scheduled thread that asks for a TCP socket gets a Unix socket. The kernel has delivered its bytes when a send
//! returns, so no packet arrives late. Its abstract name has the id of the test program and the address, as in
//! `pyralog-4711-127.0.0.1:9092`. So each test has all addresses to itself, and reaches no other program.
//!
//! A call that would block waits in the scheduler instead.

use crate::descriptors::{adopt, system_call};
use crate::system_calls::{PollRequest, fail_with, original, real_syscall};
use crate::threads::{self, WaitReason};
use libc::{addrinfo, sockaddr, sockaddr_in, sockaddr_in6, sockaddr_un, socklen_t};
use std::ffi::{CStr, c_char, c_int, c_long, c_void};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

/// The ports that Linux chooses from.
const CHOSEN_PORTS: std::ops::Range<u32> = 32_768..61_000;
/// The family, and the zero byte that makes a name abstract.
const NAME_OFFSET: usize = 3;

static CHOSEN_COUNT: AtomicU32 = AtomicU32::new(0);

fn name_prefix() -> String {
    format!("pyralog-{:07}-", std::process::id())
}

fn errno() -> c_int {
    io::Error::last_os_error().raw_os_error().unwrap_or(0)
}

/// Makes the system call `bind` or `connect` with the name of an address.
fn call_with_name(call: c_long, socket: c_int, address: SocketAddr) -> c_long {
    let name = format!("{}{address}", name_prefix());
    let mut unix = sockaddr_un { sun_family: libc::AF_UNIX as _, sun_path: [0; 108] };
    unix.sun_path[1..].iter_mut().zip(name.bytes()).for_each(|(to, byte)| *to = byte as c_char);
    let length = (NAME_OFFSET + name.len()) as c_long;
    // SAFETY: the address has this length.
    unsafe { real_syscall(call, [socket.into(), &raw const unix as c_long, length, 0, 0, 0]) }
}

/// Port 0 stands for any free port.
fn bind_name(socket: c_int, address: SocketAddr) -> c_long {
    if address.port() != 0 {
        return call_with_name(libc::SYS_bind, socket, address);
    }
    loop {
        let count = CHOSEN_COUNT.fetch_add(1, Ordering::Relaxed);
        let port = CHOSEN_PORTS.start + count % CHOSEN_PORTS.len() as u32;
        let result = bind_name(socket, SocketAddr::new(address.ip(), port as u16));
        if result == 0 || errno() != libc::EADDRINUSE {
            return result;
        }
    }
}

/// `None` for another family, and for a thread that is not scheduled.
unsafe fn read_address(address: *const sockaddr) -> Option<SocketAddr> {
    // SAFETY: the family says which type the caller has passed.
    let (ip, port) = unsafe {
        match threads::is_scheduled().then(|| c_int::from((*address).sa_family))? {
            libc::AF_INET => {
                let v4 = address.cast::<sockaddr_in>().read_unaligned();
                (IpAddr::from(v4.sin_addr.s_addr.to_ne_bytes()), v4.sin_port)
            }
            libc::AF_INET6 => {
                let v6 = address.cast::<sockaddr_in6>().read_unaligned();
                (IpAddr::from(v6.sin6_addr.s6_addr), v6.sin6_port)
            }
            _ => return None,
        }
    };
    Some(SocketAddr::new(ip, u16::from_be(port)))
}

/// Makes a system call that returns an address, and turns the name of a simulated socket into its address.
/// Callers that ask for the address of a TCP socket pass a `sockaddr_storage`, which has room for both.
unsafe fn call_for_address(
    call: c_long,
    socket: c_int,
    place: *mut sockaddr,
    length: *mut socklen_t,
    flags: c_int,
) -> c_long {
    // SAFETY: the kernel writes at most the length that the caller has passed.
    unsafe {
        let room = if place.is_null() { 0 } else { *length };
        let result =
            real_syscall(call, [socket.into(), place as _, length as _, flags.into(), 0, 0]);
        if result < 0 || room == 0 || !threads::is_scheduled() {
            return result;
        }
        let bytes = std::slice::from_raw_parts(place.cast::<u8>(), room.min(*length) as usize);
        let name = bytes.get(NAME_OFFSET..).and_then(|name| str::from_utf8(name).ok());
        let address = name.and_then(|name| name.strip_prefix(&name_prefix())?.parse().ok());
        match address {
            Some(SocketAddr::V4(address)) => {
                let mut v4: sockaddr_in = std::mem::zeroed();
                (v4.sin_family, v4.sin_port) = (libc::AF_INET as _, address.port().to_be());
                v4.sin_addr.s_addr = u32::from_ne_bytes(address.ip().octets());
                place.cast::<sockaddr_in>().write_unaligned(v4);
                *length = size_of_val(&v4) as socklen_t;
            }
            Some(SocketAddr::V6(address)) => {
                let mut v6: sockaddr_in6 = std::mem::zeroed();
                (v6.sin6_family, v6.sin6_port) = (libc::AF_INET6 as _, address.port().to_be());
                v6.sin6_addr.s6_addr = address.ip().octets();
                place.cast::<sockaddr_in6>().write_unaligned(v6);
                *length = size_of_val(&v6) as socklen_t;
            }
            None => {}
        }
        result
    }
}

/// The simulated time at which a call on a blocking socket fails. `None` if the socket does not block.
fn deadline_of(socket: c_int, timeout_option: c_int) -> Option<u64> {
    let mut timeout = libc::timeval { tv_sec: 0, tv_usec: 0 };
    let mut length = size_of_val(&timeout) as socklen_t;
    // SAFETY: the place for the option has this length.
    unsafe {
        if system_call!(SYS_fcntl, socket, libc::F_GETFL) & c_long::from(libc::O_NONBLOCK) != 0 {
            return None;
        }
        system_call!(
            SYS_getsockopt,
            socket,
            libc::SOL_SOCKET,
            timeout_option,
            &raw mut timeout,
            &raw mut length
        );
    }
    let nanos = timeout.tv_sec as u64 * 1_000_000_000 + timeout.tv_usec as u64 * 1_000;
    Some(if nanos == 0 { u64::MAX } else { threads::now() + nanos })
}

/// Repeats `call` with flags that keep it from blocking, and waits in the scheduler between the attempts.
fn transfer(
    socket: c_int,
    ready: PollRequest,
    timeout_option: c_int,
    flags: c_int,
    call: impl Fn(c_int) -> c_long,
) -> isize {
    if !threads::is_scheduled() || flags & libc::MSG_DONTWAIT != 0 {
        return call(flags) as isize;
    }
    loop {
        let result = call(flags | libc::MSG_DONTWAIT);
        if result >= 0 || errno() != libc::EAGAIN {
            return result as isize;
        }
        let deadline = deadline_of(socket, timeout_option);
        if deadline.is_none_or(|deadline| threads::wait(WaitReason::Descriptor(ready), deadline)) {
            return fail_with(libc::EAGAIN) as isize;
        }
    }
}

#[unsafe(no_mangle)]
extern "C" fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int {
    let is_simulated = threads::is_scheduled() && matches!(family, libc::AF_INET | libc::AF_INET6);
    let (family, protocol) = if is_simulated { (libc::AF_UNIX, 0) } else { (family, protocol) };
    // SAFETY: the call has no pointer.
    adopt(unsafe { system_call!(SYS_socket, family, kind, protocol) }, false)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn bind(socket: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
    // SAFETY: the arguments are those of the caller.
    unsafe {
        match read_address(address) {
            Some(address) => bind_name(socket, address) as c_int,
            None => system_call!(SYS_bind, socket, address, length) as c_int,
        }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn connect(socket: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
    // SAFETY: the arguments are those of the caller.
    let Some(server) = (unsafe { read_address(address) }) else {
        // SAFETY: as above.
        return unsafe { system_call!(SYS_connect, socket, address, length) as c_int };
    };
    let (loopback, any): (IpAddr, IpAddr) = match server {
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST.into(), Ipv4Addr::UNSPECIFIED.into()),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST.into(), Ipv6Addr::UNSPECIFIED.into()),
    };
    // The server needs the address of its client. This fails if the caller has chosen one.
    bind_name(socket, SocketAddr::new(loopback, 0));
    match call_with_name(libc::SYS_connect, socket, server) {
        0 => 0,
        _ if errno() != libc::ECONNREFUSED => -1,
        _ => {
            call_with_name(libc::SYS_connect, socket, SocketAddr::new(any, server.port())) as c_int
        }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept4(
    socket: c_int,
    place: *mut sockaddr,
    length: *mut socklen_t,
    flags: c_int,
) -> c_int {
    if threads::is_scheduled() && deadline_of(socket, libc::SO_RCVTIMEO).is_some() {
        threads::wait(WaitReason::Descriptor(PollRequest::readable(socket)), u64::MAX);
    }
    // SAFETY: the arguments are those of the caller.
    adopt(unsafe { call_for_address(libc::SYS_accept4, socket, place, length, flags) }, false)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockname(
    socket: c_int,
    place: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    // SAFETY: the arguments are those of the caller.
    unsafe { call_for_address(libc::SYS_getsockname, socket, place, length, 0) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getpeername(
    socket: c_int,
    place: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    // SAFETY: the arguments are those of the caller.
    unsafe { call_for_address(libc::SYS_getpeername, socket, place, length, 0) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn setsockopt(
    socket: c_int,
    level: c_int,
    option: c_int,
    value: *const c_void,
    length: socklen_t,
) -> c_int {
    if threads::is_scheduled() && level != libc::SOL_SOCKET {
        return 0;
    }
    // SAFETY: the arguments are those of the caller.
    unsafe { system_call!(SYS_setsockopt, socket, level, option, value, length) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn recv(socket: c_int, buffer: *mut c_void, bytes: usize, flags: c_int) -> isize {
    // SAFETY: the buffer is that of the caller.
    let call = |flags| unsafe { system_call!(SYS_recvfrom, socket, buffer, bytes, flags) };
    transfer(socket, PollRequest::readable(socket), libc::SO_RCVTIMEO, flags, call)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn send(
    socket: c_int,
    buffer: *const c_void,
    bytes: usize,
    flags: c_int,
) -> isize {
    // SAFETY: the buffer is that of the caller.
    let call = |flags| unsafe { system_call!(SYS_sendto, socket, buffer, bytes, flags) };
    transfer(socket, PollRequest::writable(socket), libc::SO_SNDTIMEO, flags, call)
}

/// `localhost` and the names that end with `.test` are 127.0.0.1. No other name exists, and no name server is asked.
#[unsafe(no_mangle)]
unsafe extern "C" fn getaddrinfo(
    name: *const c_char,
    service: *const c_char,
    hints: *const addrinfo,
    found: *mut *mut addrinfo,
) -> c_int {
    type Original = unsafe extern "C" fn(
        *const c_char,
        *const c_char,
        *const addrinfo,
        *mut *mut addrinfo,
    ) -> c_int;
    // SAFETY: the name is a C string, and the other arguments are those of the caller.
    unsafe {
        let name = match (threads::is_scheduled() && !name.is_null())
            .then(|| CStr::from_ptr(name).to_bytes())
        {
            None => name,
            Some(text) if text == b"localhost" || text.ends_with(b".test") => c"127.0.0.1".as_ptr(),
            Some(_) => return libc::EAI_NONAME,
        };
        original!(c"getaddrinfo", Original)(name, service, hints, found)
    }
}
