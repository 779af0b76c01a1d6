//! The scheduler takes over its whole process, so each test runs in a child process of its program.

use crate::{system_calls, threads};
use pyralog_effort::{number, seed_offset};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// Tells a child process its processor.
const PROCESSOR_VARIABLE: &str = "PYRALOG_RUN_ON";
const SEED_VARIABLE: &str = "PYRALOG_SEED";
/// A child prints this line when its test has returned. Without it, the harness may have run no test.
const END_MARK: &str = "the simulation has ended";
/// A test that computes for this long is in an endless loop. Waiting for a processor does not count.
const PROCESSOR_SECONDS_MAX: u64 = 400;
/// Ends a test that waits in the kernel, where the scheduler cannot see it.
const REAL_SECONDS_MAX: u32 = 1_800;

/// The seed of directed tests: `PYRALOG_SEED`, or that of the soak, or 0.
pub fn seed() -> u64 {
    number(SEED_VARIABLE).unwrap_or_else(seed_offset)
}

/// The seed, if this process is the child of a test.
pub fn child_seed() -> Option<u64> {
    number(PROCESSOR_VARIABLE).map(|_| seed())
}

/// True if the tests with the attribute [`macro@crate::test`] run without the scheduler.
pub fn uses_real_threads() -> bool {
    number("PYRALOG_REAL_THREADS") == Some(1)
}

/// Runs the body of the calling test in simulated time.
///
/// # Panics
/// The body has panicked. The output of the test then has its seed.
#[track_caller]
#[allow(clippy::disallowed_macros, reason = "the harness shows the output of a failed test")]
pub fn run_test(body: impl FnOnce() + Send + 'static) {
    if child_seed().is_some() {
        become_child(body);
    }
    let thread = std::thread::current();
    let (test, seed) = (thread.name().expect("the thread of a test has its name"), seed());
    let outcome = TestChild::new(test, seed).run();
    print!("{}", outcome.output);
    assert!(
        outcome.has_passed,
        "the simulation ended with {}; repeat it with {SEED_VARIABLE}={seed}",
        outcome.status
    );
}

/// Runs `body` under the scheduler, and then ends the process. Only a child may call it.
pub fn become_child(body: impl FnOnce() + Send + 'static) -> ! {
    wait_for_idle_harness();
    system_calls::use_one_processor(number(PROCESSOR_VARIABLE).expect("this is a child") as usize);
    system_calls::filter_system_calls();
    threads::start(seed());
    // This thread has seeded its hash maps before, so the test gets a new one.
    let thread = std::thread::Builder::new().name("test".into()).stack_size(16 << 20).spawn(body);
    if thread.expect("a thread starts").join().is_err() {
        std::process::exit(1);
    }
    let _ = writeln!(io::stdout(), "{END_MARK}");
    std::process::exit(0)
}

/// The main thread allocates memory after it has started this one, and the scheduler does not control it. So the
/// addresses of a run would depend on when the kernel lets it do that.
fn wait_for_idle_harness() {
    let (stat, mut text) = (File::open("/proc/self/stat").expect("Linux has it"), [0; 64]);
    let is_asleep = (0..60_000).any(|_| {
        std::thread::sleep(Duration::from_millis(1));
        stat.read_at(&mut text, 0).expect("it is readable");
        text.windows(3).any(|state| state == b") S")
    });
    assert!(is_asleep, "the main thread has not begun to wait for the test");
}

/// A child process that runs one test of this program with one seed.
#[derive(Debug)]
pub struct TestChild {
    /// Callers may add variables.
    pub command: Command,
}

/// How a child has ended.
#[derive(Debug)]
pub struct ChildOutcome {
    /// The test has returned.
    pub has_passed: bool,
    /// The status of the process.
    pub status: ExitStatus,
    /// Its standard output and error.
    pub output: String,
}

impl TestChild {
    /// `test` is the whole name of the test.
    pub fn new(test: &str, seed: u64) -> TestChild {
        let mut command = Command::new(std::env::current_exe().expect("this program has a path"));
        // With several threads, the harness would wake after a minute to report a slow test.
        command.args([
            test,
            "--exact",
            "--include-ignored",
            "--nocapture",
            "--quiet",
            "--test-threads=1",
        ]);
        command.env(SEED_VARIABLE, seed.to_string()).stdin(Stdio::null());
        // SAFETY: the function only makes system calls.
        unsafe { command.pre_exec(set_limits) };
        TestChild { command }
    }

    /// Runs the test with a temporary folder of its own. `PYRALOG_KEEP=1` keeps that folder.
    pub fn run(mut self) -> ChildOutcome {
        let mut folder =
            tempfile::Builder::new().prefix("pyralog-").tempdir().expect("a temporary folder");
        let path = folder.path().join("output");
        let mut file = File::create(&path).expect("a file for the output");
        if number("PYRALOG_KEEP") == Some(1) {
            folder.disable_cleanup(true);
            let _ = writeln!(file, "the files of the test are in {}", folder.path().display());
        }
        let (processor, _reservation) = reserve_processor();
        self.command
            .env(PROCESSOR_VARIABLE, format!("{processor:04}"))
            .env("TMPDIR", folder.path());
        self.command.stderr(file.try_clone().expect("a descriptor")).stdout(file);
        let status = self.command.status().expect("a child process starts");
        let output = String::from_utf8_lossy(&fs::read(path).expect("it is readable")).into_owned();
        ChildOutcome { has_passed: status.success() && output.contains(END_MARK), status, output }
    }
}

fn set_limits() -> io::Result<()> {
    let seconds = libc::rlimit { rlim_cur: PROCESSOR_SECONDS_MAX, rlim_max: PROCESSOR_SECONDS_MAX };
    let mut files = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the limits live during the calls.
    unsafe {
        // `parking_lot` hashes addresses, so a seed repeats only with fixed ones. A container may forbid that.
        libc::personality(libc::ADDR_NO_RANDOMIZE as _);
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        libc::alarm(REAL_SECONDS_MAX);
        libc::setrlimit(libc::RLIMIT_CPU, &seconds);
        // The descriptors of all simulated processes count.
        libc::getrlimit(libc::RLIMIT_NOFILE, &mut files);
        libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur: files.rlim_max, ..files });
    }
    Ok(())
}

/// The lowest index that no running test of this machine has, so that tests spread over the processors.
/// The reservation is an abstract Unix socket, whose name only one process can bind.
fn reserve_processor() -> (usize, Option<UnixDatagram>) {
    let reserve = |index| {
        let name = SocketAddr::from_abstract_name(format!("pyralog-processor-{index}")).ok()?;
        Some((index, Some(UnixDatagram::bind_addr(&name).ok()?)))
    };
    (0..1_024).find_map(reserve).unwrap_or((0, None))
}
