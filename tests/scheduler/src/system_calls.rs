//! Replaces the functions of the C library for time, threads and random bytes.
//!
//! The linker prefers a function of the program to one of a shared library. So the standard library,
//! tokio and parking_lot call the functions here. For a thread that is not scheduled, each of them
//! calls the original.

use crate::threads::{self, NewThread, WaitReason};
use std::ffi::{c_int, c_long, c_uint, c_ulong, c_void};
use std::sync::atomic::{AtomicI64, AtomicPtr, AtomicU32, Ordering};

const FUTEX_WAIT: c_long = 0;
const FUTEX_WAKE: c_long = 1;
const FUTEX_WAIT_BITSET: c_long = 9;
const FUTEX_PRIVATE: c_long = 128;
const CLOCK_REALTIME: c_int = 0;
const CLOCK_MONOTONIC: c_int = 1;
const TIMER_ABSTIME: c_int = 1;
const EPERM: u32 = 1;
const EAGAIN: c_int = 11;
const ETIMEDOUT: c_int = 110;

const NANOS_PER_SECOND: u64 = 1_000_000_000;
/// The monotonic clock at the start. Code may subtract durations from it.
const MONOTONIC_START_NANOS: u64 = 1_000_000 * NANOS_PER_SECOND;
/// The wall clock at the start: 2027-01-15.
const WALL_START_NANOS: u64 = 1_800_000_000 * NANOS_PER_SECOND;

/// The sum of the steps of the wall clock, in nanoseconds.
static WALL_STEPS: AtomicI64 = AtomicI64::new(0);

/// `struct timespec`.
#[repr(C)]
struct TimeSpec {
    seconds: i64,
    nanos: i64,
}

impl TimeSpec {
    fn as_nanos(&self) -> u64 {
        (self.seconds as u64).saturating_mul(NANOS_PER_SECOND).saturating_add(self.nanos as u64)
    }

    /// The simulated time at which a wait with this timeout ends.
    fn deadline(&self, is_absolute: bool) -> u64 {
        match is_absolute {
            true => self.as_nanos().saturating_sub(MONOTONIC_START_NANOS),
            false => self.as_nanos().saturating_add(threads::now()),
        }
    }
}

/// `struct pollfd`.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct PollRequest {
    descriptor: c_int,
    events: i16,
    returned_events: i16,
}

impl PollRequest {
    pub(crate) fn readable(descriptor: c_int) -> PollRequest {
        PollRequest { descriptor, events: libc::POLLIN, returned_events: 0 }
    }

    pub(crate) fn writable(descriptor: c_int) -> PollRequest {
        PollRequest { descriptor, events: libc::POLLOUT, returned_events: 0 }
    }

    /// The request as it was made, if the poll has found its descriptor ready.
    pub(crate) fn take_ready(self) -> Option<PollRequest> {
        (self.returned_events != 0).then_some(PollRequest { returned_events: 0, ..self })
    }
}

type ThreadMain = extern "C" fn(*mut c_void) -> *mut c_void;
/// `cpu_set_t`.
type ProcessorSet = [u64; 16];

unsafe extern "C" {
    fn __errno_location() -> *mut c_int;
    fn poll(requests: *mut PollRequest, count: c_ulong, timeout_ms: c_int) -> c_int;
    fn prctl(option: c_int, ...) -> c_int;
    fn sched_getaffinity(thread: c_int, bytes: usize, set: *mut ProcessorSet) -> c_int;
    fn sched_setaffinity(thread: c_int, bytes: usize, set: *const ProcessorSet) -> c_int;
}

/// The function of the C library with this name and type. It must be used in an `unsafe` block.
macro_rules! original {
    ($name:literal, $type:ty) => {{
        static FOUND: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
        if FOUND.load(Ordering::Relaxed).is_null() {
            FOUND.store(libc::dlsym(libc::RTLD_NEXT, $name.as_ptr()), Ordering::Relaxed);
        }
        std::mem::transmute::<*mut c_void, $type>(FOUND.load(Ordering::Relaxed))
    }};
}
pub(crate) use original;

/// The simulated wall clock, in nanoseconds since 1970. This reading takes no time.
pub(crate) fn wall_nanos() -> u64 {
    (WALL_START_NANOS + threads::now()).saturating_add_signed(WALL_STEPS.load(Ordering::Relaxed))
}

pub(crate) fn step_wall_clock(nanos: i64) {
    WALL_STEPS.fetch_add(nanos, Ordering::Relaxed);
}

pub(crate) fn fail_with(error: c_int) -> c_long {
    // SAFETY: each thread has an `errno`.
    unsafe { *__errno_location() = error };
    -1
}

/// In C this function is variadic. On both architectures, integers are passed in the same way.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    call: c_long,
    address: c_long,
    operation: c_long,
    value: c_long,
    timeout: c_long,
    fifth: c_long,
    sixth: c_long,
) -> c_long {
    if call != libc::SYS_futex || !threads::is_scheduled() {
        // SAFETY: the arguments are those of the caller.
        return unsafe { real_syscall(call, [address, operation, value, timeout, fifth, sixth]) };
    }
    let futex = WaitReason::Futex(address as usize);
    match operation & (FUTEX_PRIVATE - 1) {
        FUTEX_WAKE => threads::wake(futex, value as u32 as usize) as c_long,
        operation @ (FUTEX_WAIT | FUTEX_WAIT_BITSET) => {
            // SAFETY: a wait has the address of a word, and null or the address of a timeout.
            let (word, timeout) =
                unsafe { (&*(address as *const AtomicU32), (timeout as *const TimeSpec).as_ref()) };
            if word.load(Ordering::SeqCst) != value as u32 {
                return fail_with(EAGAIN);
            }
            let is_absolute = operation == FUTEX_WAIT_BITSET;
            let deadline = timeout.map_or(u64::MAX, |timeout| timeout.deadline(is_absolute));
            if threads::wait(futex, deadline) { fail_with(ETIMEDOUT) } else { 0 }
        }
        _ => abort_with("the scheduler does not know this operation of a futex\n"),
    }
}

pub(crate) unsafe fn real_syscall(call: c_long, [a, b, c, d, e, f]: [c_long; 6]) -> c_long {
    // SAFETY: the caller passes the arguments that the system call needs.
    unsafe {
        original!(c"syscall", unsafe extern "C" fn(c_long, ...) -> c_long)(call, a, b, c, d, e, f)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut TimeSpec) -> c_int {
    type Original = unsafe extern "C" fn(c_int, *mut TimeSpec) -> c_int;
    let start = match clock {
        CLOCK_REALTIME if threads::is_scheduled() => wall_nanos() - threads::now(),
        CLOCK_MONOTONIC if threads::is_scheduled() => MONOTONIC_START_NANOS,
        // SAFETY: the arguments are those of the caller.
        _ => return unsafe { original!(c"clock_gettime", Original)(clock, time) },
    };
    let now = start + threads::read_clock();
    let (seconds, nanos) = ((now / NANOS_PER_SECOND) as i64, (now % NANOS_PER_SECOND) as i64);
    // SAFETY: the caller passes a place for the time.
    unsafe { time.write(TimeSpec { seconds, nanos }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: c_int,
    flags: c_int,
    time: *const TimeSpec,
    remaining: *mut TimeSpec,
) -> c_int {
    type Original = unsafe extern "C" fn(c_int, c_int, *const TimeSpec, *mut TimeSpec) -> c_int;
    if !threads::is_scheduled() {
        // SAFETY: the arguments are those of the caller.
        return unsafe { original!(c"clock_nanosleep", Original)(clock, flags, time, remaining) };
    }
    // SAFETY: the caller passes a time.
    threads::wait(WaitReason::Deadline, unsafe { &*time }.deadline(flags == TIMER_ABSTIME));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const TimeSpec, remaining: *mut TimeSpec) -> c_int {
    // SAFETY: the arguments are those of the caller.
    match unsafe { clock_nanosleep(CLOCK_MONOTONIC, 0, time, remaining) } {
        0 => 0,
        error => fail_with(error) as c_int,
    }
}

#[unsafe(no_mangle)]
extern "C" fn sched_yield() -> c_int {
    if !threads::is_scheduled() {
        // SAFETY: the function has no arguments.
        return unsafe { original!(c"sched_yield", unsafe extern "C" fn() -> c_int)() };
    }
    threads::yield_now();
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(
    descriptor: c_int,
    events: *mut c_void,
    events_max: c_int,
    mut timeout_ms: c_int,
) -> c_int {
    type Original = unsafe extern "C" fn(c_int, *mut c_void, c_int, c_int) -> c_int;
    if threads::is_scheduled() {
        let reason = WaitReason::Descriptor(PollRequest::readable(descriptor));
        match u64::try_from(std::mem::take(&mut timeout_ms)) {
            Ok(0) => threads::yield_now(),
            Ok(millis) => _ = threads::wait(reason, threads::now() + millis * 1_000_000),
            Err(_) => _ = threads::wait(reason, u64::MAX),
        }
    }
    // SAFETY: the buffer is that of the caller.
    unsafe { original!(c"epoll_wait", Original)(descriptor, events, events_max, timeout_ms) }
}

/// The standard library seeds its hash maps with this, and tokio the order of `select!`.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, bytes: usize, flags: c_uint) -> isize {
    type Original = unsafe extern "C" fn(*mut u8, usize, c_uint) -> isize;
    if !threads::is_scheduled() || bytes == 0 {
        // SAFETY: the arguments are those of the caller.
        return unsafe { original!(c"getrandom", Original)(buffer, bytes, flags) };
    }
    // SAFETY: the caller passes a buffer of this length. It is initialised before it is borrowed.
    threads::fill_randomly(unsafe {
        buffer.write_bytes(0, bytes);
        std::slice::from_raw_parts_mut(buffer, bytes)
    });
    bytes as isize
}

struct ThreadStart {
    thread: NewThread,
    main: ThreadMain,
    argument: *mut c_void,
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    handle: *mut usize,
    attributes: *const c_void,
    main: ThreadMain,
    argument: *mut c_void,
) -> c_int {
    type Original =
        unsafe extern "C" fn(*mut usize, *const c_void, ThreadMain, *mut c_void) -> c_int;
    // SAFETY: this is the type of the function.
    let create = unsafe { original!(c"pthread_create", Original) };
    if !threads::is_scheduled() {
        // SAFETY: the arguments are those of the caller.
        return unsafe { create(handle, attributes, main, argument) };
    }
    let thread = NewThread::of_current_process();
    let start = Box::into_raw(Box::new(ThreadStart { thread, main, argument }));
    // SAFETY: `enter_thread` expects this argument. The others are those of the caller.
    let error = unsafe { create(handle, attributes, enter_thread, start.cast()) };
    if error == 0 {
        // SAFETY: the original has written the handle.
        thread.add(unsafe { *handle });
    }
    error
}

extern "C" fn enter_thread(start: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` has made this box for this thread.
    let start = unsafe { Box::from_raw(start.cast::<ThreadStart>()) };
    start.thread.enter();
    (start.main)(start.argument)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(handle: usize, result: *mut *mut c_void) -> c_int {
    type Original = unsafe extern "C" fn(usize, *mut *mut c_void) -> c_int;
    if threads::is_scheduled() {
        threads::wait_for_exit(handle);
    }
    // SAFETY: the arguments are those of the caller.
    unsafe { original!(c"pthread_join", Original)(handle, result) }
}

/// Waits in the kernel while `word` has this value. May return early.
pub(crate) fn wait_really(word: &AtomicU32, value: u32) {
    let arguments = [word.as_ptr() as c_long, FUTEX_WAIT | FUTEX_PRIVATE, value.into(), 0, 0, 0];
    // SAFETY: the word lives during the call, and there is no timeout.
    unsafe { real_syscall(libc::SYS_futex, arguments) };
}

/// Wakes the thread that waits for `word` in the kernel.
pub(crate) fn wake_really(word: &AtomicU32) {
    let arguments = [word.as_ptr() as c_long, FUTEX_WAKE | FUTEX_PRIVATE, 1, 0, 0, 0];
    // SAFETY: the word lives during the call.
    unsafe { real_syscall(libc::SYS_futex, arguments) };
}

/// The kernel's id of the calling thread.
pub(crate) fn thread_id() -> i64 {
    // SAFETY: the call has no arguments.
    unsafe { real_syscall(libc::SYS_gettid, [0; 6]) }
}

/// Waits in the kernel until this thread of the program has ended.
pub(crate) fn wait_until_gone(thread_id: i64) {
    let (process, pause) = (std::process::id().into(), TimeSpec { seconds: 0, nanos: 10_000 });
    // SAFETY: signal 0 only checks that the thread exists. The pause lives during the calls.
    unsafe {
        while real_syscall(libc::SYS_tgkill, [process, thread_id, 0, 0, 0, 0]) == 0 {
            real_syscall(libc::SYS_nanosleep, [&raw const pause as c_long, 0, 0, 0, 0, 0]);
        }
    }
}

pub(crate) fn poll_now(requests: &mut [PollRequest]) {
    // SAFETY: the pointer and the count are those of a slice.
    unsafe { poll(requests.as_mut_ptr(), requests.len() as c_ulong, 0) };
}

/// A panic would run code that needs the scheduler.
pub(crate) fn abort_with(message: &str) -> ! {
    // SAFETY: the pointer and the count are those of a string.
    unsafe {
        real_syscall(libc::SYS_write, [2, message.as_ptr() as _, message.len() as _, 0, 0, 0])
    };
    std::process::abort()
}

/// Switches between threads are faster on one processor. And code that counts the processors then
/// does the same on every machine.
pub(crate) fn use_one_processor(index: usize) {
    let (mut allowed, mut chosen): (ProcessorSet, ProcessorSet) = Default::default();
    // SAFETY: the set has this size.
    unsafe { sched_getaffinity(0, size_of::<ProcessorSet>(), &mut allowed) };
    let processors = (0..allowed.len() * 64).filter(|bit| allowed[bit / 64] >> (bit % 64) & 1 == 1);
    if let Some(bit) = processors.cycle().nth(index) {
        chosen[bit / 64] = 1 << (bit % 64);
        // SAFETY: the set has this size.
        unsafe { sched_setaffinity(0, size_of::<ProcessorSet>(), &chosen) };
    }
}

/// Installs a seccomp filter for two kinds of system calls, which rustix makes without the C library.
///
/// - A change of priority fails, as it does for a user without the permission. All threads wait for the one that
///   runs, so on a busy machine a thread with a low priority would delay them for seconds.
/// - Setting an option of TCP succeeds and does nothing, because simulated sockets are Unix sockets.
pub(crate) fn filter_system_calls() {
    /// `struct sock_filter`: code, two jump distances, and operand.
    #[repr(C)]
    struct Instruction(u16, u8, u8, u32);
    /// `struct sock_fprog`.
    #[repr(C)]
    struct Program(u16, *const Instruction);
    const LOAD_WORD: u16 = 0x20;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    const ALLOW: u32 = 0x7fff_0000;
    /// The call is skipped. The low bits are its error number, and 0 is a success.
    const SKIP: u32 = 0x0005_0000;
    /// The offset of the second argument in `struct seccomp_data`.
    const SECOND_ARGUMENT: u32 = 24;
    const PR_SET_SECCOMP: c_int = 22;
    const PR_SET_NO_NEW_PRIVS: c_int = 38;
    const SECCOMP_MODE_FILTER: c_ulong = 2;
    let filter = [
        Instruction(LOAD_WORD, 0, 0, 0),
        Instruction(JUMP_IF_EQUAL, 6, 0, libc::SYS_setpriority as u32),
        Instruction(JUMP_IF_EQUAL, 5, 0, libc::SYS_sched_setscheduler as u32),
        Instruction(JUMP_IF_EQUAL, 0, 3, libc::SYS_setsockopt as u32),
        Instruction(LOAD_WORD, 0, 0, SECOND_ARGUMENT),
        Instruction(JUMP_IF_EQUAL, 0, 1, libc::IPPROTO_TCP as u32),
        Instruction(RETURN, 0, 0, SKIP),
        Instruction(RETURN, 0, 0, ALLOW),
        Instruction(RETURN, 0, 0, SKIP | EPERM),
    ];
    let (program, zero): (_, c_ulong) = (Program(filter.len() as u16, filter.as_ptr()), 0);
    // SAFETY: the kernel copies the program during the call.
    unsafe {
        prctl(PR_SET_NO_NEW_PRIVS, zero + 1, zero, zero, zero);
        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &raw const program);
    }
}
