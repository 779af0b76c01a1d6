//! A session of a PostgreSQL client.

use super::{FILE_OFFSETS_MIN, RUNNING_TASKS, wait_for_files};
use pyralog_simulated::{Cluster, DiskVerb, Log, PATIENCE, disks};
use pyralog_tests::postgres::{Answer, Client};
use std::net::TcpStream;
use std::thread;

/// A row is its values with commas between them.
pub struct Session {
    pub client: Client,
    /// All warnings so far.
    pub warnings: Vec<String>,
}

pub fn connect(cluster: &Cluster, node: &str) -> TcpStream {
    let stream = TcpStream::connect(cluster.sql_address(node)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// The rows of a statement that must have succeeded.
#[track_caller]
pub fn rows_of(answer: &Answer, statement: &str) -> Vec<String> {
    assert_eq!(answer.error, None, "{statement}");
    let row = |values: &Vec<Option<String>>| {
        Vec::from_iter(values.iter().map(|value| value.as_deref().unwrap_or("NULL"))).join(",")
    };
    answer.rows.iter().map(row).collect()
}

impl Session {
    pub fn open(cluster: &Cluster, node: &str) -> Session {
        Session::of(Client::log_in(connect(cluster, node)).expect("the node accepts the session"))
    }

    pub fn of(client: Client) -> Session {
        Session { client, warnings: Vec::new() }
    }

    #[track_caller]
    pub fn rows(&mut self, statement: &str) -> Vec<String> {
        let answer = self.client.run(statement);
        self.warnings.extend_from_slice(&answer.warnings);
        rows_of(&answer, statement)
    }

    /// The statement must fail with this SQLSTATE, and with these words in its message.
    #[track_caller]
    pub fn fails(&mut self, statement: &str, state: &str, words: &str) {
        let error = self.client.run(statement).error;
        let is_expected = |error: &String| error.starts_with(state) && error.contains(words);
        assert!(error.as_ref().is_some_and(is_expected), "{statement}: {error:?}");
    }

    #[track_caller]
    pub fn assert_warned(&self, words: &str) {
        assert!(self.warnings.iter().any(|warning| warning.contains(words)), "{:?}", self.warnings);
    }

    /// The physical plan of a query.
    #[track_caller]
    pub fn plan(&mut self, query: &str) -> String {
        self.rows(&format!("EXPLAIN {query}")).pop().unwrap()
    }

    /// Both sessions must get the same rows, and in the same order if `is_ordered`.
    #[track_caller]
    pub fn assert_agrees(&mut self, other: &mut Session, query: &str, is_ordered: bool) {
        let [found, expected] = [self, other].map(|session| {
            let mut rows = session.rows(query);
            if !is_ordered {
                rows.sort();
            }
            rows
        });
        assert_eq!(found, expected, "{query}");
    }
}

/// Sends a query to the node `asked`, and calls `fault` while a task on the node `worker` waits for a column file
/// of `log`. Returns the rows of the query.
#[track_caller]
pub fn query_with_fault(
    log: &Log,
    [asked, worker]: [&'static str; 2],
    query: &'static str,
    fault: impl FnOnce(),
) -> Vec<String> {
    wait_for_files(log, FILE_OFFSETS_MIN);
    let cluster = log.cluster.clone();
    let folder = cluster.data_dir(worker).join("pyramid/columns");
    let read =
        disks().hold(move |call| call.verb == DiskVerb::Read && call.path.starts_with(&folder));
    let running = thread::spawn(move || Session::open(&cluster, asked).rows(query));
    read.wait();
    assert!(log.cluster.metric_at(worker, RUNNING_TASKS) > 0.0);
    fault();
    running.join().unwrap()
}
