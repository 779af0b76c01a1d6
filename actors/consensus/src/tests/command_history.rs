//! A state machine that stores every command, so that tests find lost and repeated commands.

use crate::StateMachine;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The state machine panics when this command is applied for the first time in the process.
pub const POISON: u64 = 0xdead;
static POISONED: AtomicBool = AtomicBool::new(false);

/// The state machine panics whenever this command is applied.
pub const FATAL: u64 = 0xfa7a1;
pub static FATAL_ATTEMPTS: AtomicU64 = AtomicU64::new(0);

/// A snapshot that ends with this command takes a second.
pub const SLOW: u64 = 0x510e;

/// The commands that a replica has applied. Tests read it.
pub type History = Arc<Mutex<Vec<u64>>>;

/// Commands are numbers. The answer is the number of commands before.
pub struct HistoryMachine(pub History);

impl StateMachine for HistoryMachine {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        // Further bytes only make the command longer.
        let command = u64::from_le_bytes(command[..8].try_into().unwrap());
        assert!(command != POISON || POISONED.swap(true, Ordering::SeqCst), "poison");
        if command == FATAL {
            FATAL_ATTEMPTS.fetch_add(1, Ordering::SeqCst);
            panic!("fatal");
        }
        let mut history = self.0.lock().unwrap();
        history.push(command);
        (history.len() as u64 - 1).to_le_bytes().to_vec()
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let history = self.0.lock().unwrap().clone();
        Box::new(move || {
            #[allow(clippy::disallowed_methods, reason = "a large state takes long to encode")]
            if history.last() == Some(&SLOW) {
                std::thread::sleep(Duration::from_secs(1));
            }
            history.iter().flat_map(|command| command.to_le_bytes()).collect()
        })
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        let (commands, rest) = snapshot.as_chunks::<8>();
        if !rest.is_empty() {
            return Err(format!("{} bytes too many", rest.len()));
        }
        *self.0.lock().unwrap() = commands.iter().map(|bytes| u64::from_le_bytes(*bytes)).collect();
        Ok(())
    }
}
