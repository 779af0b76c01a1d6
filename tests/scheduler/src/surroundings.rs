//! The environment and the standard streams of a simulated process.

use std::cell::Cell;
use std::ffi::{CString, OsString, c_char, c_int};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::sync::OnceLock;

thread_local! {
    /// `None` stands for those of the test program.
    static CURRENT: Cell<Option<&'static Surroundings>> = const { Cell::new(None) };
}
/// The address of the environment of the test program.
static PROGRAM_ENVIRONMENT: OnceLock<usize> = OnceLock::new();

unsafe extern "C" {
    static mut environ: *const *const c_char;
}

/// What a real process inherits from its parent.
#[derive(Debug)]
pub struct Surroundings {
    /// The addresses of the strings `NAME=VALUE`, and then 0.
    environment: Vec<usize>,
    streams: [OwnedFd; 3],
}

impl Surroundings {
    /// `streams` are standard input, output and error.
    ///
    /// # Panics
    /// A variable contains a zero byte.
    pub fn new(variables: &[(OsString, OsString)], streams: [OwnedFd; 3]) -> Surroundings {
        let entries = variables.iter().map(|(name, value)| {
            let entry = CString::new([name.as_bytes(), b"=", value.as_bytes()].concat());
            entry.expect("a variable has no zero byte").into_raw().expose_provenance()
        });
        Surroundings { environment: entries.chain([0]).collect(), streams }
    }
}

pub(crate) fn current() -> Option<&'static Surroundings> {
    CURRENT.get()
}

/// Sets those of the calling thread and of the threads that it starts. Returns the earlier ones.
pub(crate) fn replace(own: Option<&'static Surroundings>) -> Option<&'static Surroundings> {
    CURRENT.replace(own)
}

/// Gives the C library the environment of the calling thread, whose turn has just begun.
pub(crate) fn activate() {
    // SAFETY: no other thread runs. Each environment ends with 0, and is never freed.
    unsafe {
        let of_program = *PROGRAM_ENVIRONMENT.get_or_init(|| environ.expose_provenance());
        environ = match current() {
            Some(own) => own.environment.as_ptr().cast(),
            None => std::ptr::with_exposed_provenance(of_program),
        };
    }
}

/// The descriptor that the calling thread means by this number.
pub(crate) fn redirect(descriptor: c_int) -> c_int {
    let stream = current().and_then(|own| own.streams.get(descriptor as usize));
    stream.map_or(descriptor, AsRawFd::as_raw_fd)
}
