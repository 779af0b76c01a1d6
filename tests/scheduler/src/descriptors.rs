//! Replaces the functions of the C library for files and standard streams.
//!
//! Each open file and socket belongs to a simulated process, so that a kill releases its locks and closes its
//! connections. Some of these functions are variadic in C. On both architectures, integers are passed in the same way.

use crate::surroundings::redirect;
use crate::system_calls::{PollRequest, real_syscall, wall_nanos};
use crate::threads::{self, WaitReason};
use std::ffi::{c_char, c_int, c_long, c_uint, c_void};
use std::sync::Mutex;

/// The owner of each descriptor that a scheduled thread has opened.
static OWNERS: Mutex<Vec<Option<Owner>>> = Mutex::new(Vec::new());

#[derive(Clone, Copy)]
struct Owner {
    process: u32,
    is_file: bool,
}

/// Makes a system call with up to six arguments. It must be used in an `unsafe` block.
macro_rules! system_call {
    ($name:ident $(, $argument:expr)*) => {{
        let (given, mut all) = ([$($argument as c_long),*], [0; 6]);
        all[..given.len()].copy_from_slice(&given);
        real_syscall(libc::$name, all)
    }};
}
pub(crate) use system_call;

fn set_owner(descriptor: c_int, owner: Option<Owner>) {
    let (mut owners, index) = (OWNERS.lock().unwrap(), descriptor as usize);
    if owners.len() <= index {
        owners.resize(index + 1, None);
    }
    owners[index] = owner;
}

/// Gives the result of a system call to the calling process, if it is a descriptor.
pub(crate) fn adopt(result: c_long, is_file: bool) -> c_int {
    if let (0.., Some(process)) = (result, threads::current_process()) {
        set_owner(result as c_int, Some(Owner { process, is_file }));
    }
    result as c_int
}

/// The numbers stay in use, because values that other processes share may still close them.
pub(crate) fn release_all_of(process: u32) {
    // SAFETY: the path is a C string.
    let null =
        unsafe { system_call!(SYS_openat, libc::AT_FDCWD, c"/dev/null".as_ptr(), libc::O_RDWR) };
    for (descriptor, owner) in OWNERS.lock().unwrap().iter_mut().enumerate() {
        if owner.take_if(|owner| owner.process == process).is_some() {
            // SAFETY: both descriptors are open.
            unsafe { system_call!(SYS_dup3, null, descriptor, libc::O_CLOEXEC) };
        }
    }
    // SAFETY: this function has opened it.
    unsafe { system_call!(SYS_close, null) };
}

/// Gives a file the simulated time after a write. Returns the result of that write.
fn stamp(descriptor: c_int, written: c_long) -> isize {
    let owner = || OWNERS.lock().unwrap().get(descriptor as usize).copied().flatten();
    if written > 0 && threads::is_scheduled() && owner().is_some_and(|owner| owner.is_file) {
        let now = wall_nanos() as i64;
        let time = libc::timespec { tv_sec: now / 1_000_000_000, tv_nsec: now % 1_000_000_000 };
        // SAFETY: the function reads two times.
        unsafe { libc::futimens(descriptor, [time, time].as_ptr()) };
    }
    written as isize
}

#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    // SAFETY: the arguments are those of the caller.
    adopt(unsafe { system_call!(SYS_openat, libc::AT_FDCWD, path, flags, mode) }, true)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fcntl(descriptor: c_int, command: c_int, argument: c_long) -> c_int {
    // SAFETY: the arguments are those of the caller.
    let result = unsafe { system_call!(SYS_fcntl, descriptor, command, argument) };
    if command == libc::F_DUPFD_CLOEXEC { adopt(result, false) } else { result as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn close(descriptor: c_int) -> c_int {
    if descriptor >= 0 && threads::is_scheduled() {
        set_owner(descriptor, None);
    }
    // SAFETY: the argument is that of the caller.
    unsafe { system_call!(SYS_close, descriptor) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn read(descriptor: c_int, buffer: *mut c_void, bytes: usize) -> isize {
    let own = redirect(descriptor);
    if own != descriptor {
        // Standard input can be a pipe, whose writer needs a turn.
        threads::wait(WaitReason::Descriptor(PollRequest::readable(own)), u64::MAX);
    }
    // SAFETY: the buffer is that of the caller.
    unsafe { system_call!(SYS_read, own, buffer, bytes) as isize }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(descriptor: c_int, buffer: *const c_void, bytes: usize) -> isize {
    // SAFETY: the buffer is that of the caller.
    stamp(descriptor, unsafe { system_call!(SYS_write, redirect(descriptor), buffer, bytes) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn writev(descriptor: c_int, buffers: *const libc::iovec, count: c_int) -> isize {
    // SAFETY: the buffers are those of the caller.
    stamp(descriptor, unsafe { system_call!(SYS_writev, redirect(descriptor), buffers, count) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(
    descriptor: c_int,
    buffer: *const c_void,
    bytes: usize,
    position: i64,
) -> isize {
    // SAFETY: the arguments are those of the caller.
    stamp(descriptor, unsafe { system_call!(SYS_pwrite64, descriptor, buffer, bytes, position) })
}

/// The machine of a test never loses its power, and a real sync would take real time.
#[unsafe(no_mangle)]
extern "C" fn fsync(descriptor: c_int) -> c_int {
    if threads::is_scheduled() {
        return 0;
    }
    // SAFETY: the call has no pointer.
    unsafe { system_call!(SYS_fsync, descriptor) as c_int }
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(descriptor: c_int) -> c_int {
    if threads::is_scheduled() {
        return 0;
    }
    // SAFETY: the call has no pointer.
    unsafe { system_call!(SYS_fdatasync, descriptor) as c_int }
}
