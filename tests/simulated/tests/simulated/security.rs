//! TLS, logins, rules, quotas and the audit log.

#[macro_use]
mod wire;
mod identities;

mod certificates;
mod clients;
mod cookies;
mod copies;
mod defaults;
mod management;
mod monitor;
mod no_rights;
mod programs;
mod quotas;
mod revocation;
mod strangers;
mod tokens;
mod transactions;

use pyralog_simulated::*;
use pyralog_tests::binary::{self, FinishedCommand, RunningCommand};
use pyralog_tests::postgres::Socket;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};

/// The first Pyramid.
const NODE: &str = "pyramid-1";

/// Short forms of commands and requests.
trait ShortRequests {
    /// Runs a command whose words have no spaces. It must succeed.
    fn shell(&self, line: &str) -> String;
    /// Like `shell`, for a command that may fail.
    fn try_shell(&self, line: &str) -> FinishedCommand;
    /// The status and the body of a response. A string is sent as it is, and null stands for no body.
    fn text_at(&self, node: &str, method: &str, path: &str, body: Value) -> (u16, String);
    /// The status of a GET request to the first Pyramid.
    fn status_of(&self, path: &str) -> u16;
    /// The status of a query, and its CSV with the header.
    fn query_at(&self, node: &str, query: &str) -> (u16, String);
    /// The rows of a query that must succeed, as lines of CSV.
    fn rows(&self, query: &str) -> Vec<String>;
    /// Waits until `is_done` accepts the rows of a query of `__audit`, which exists only after its first events.
    fn wait_audit(&self, query: &str, is_done: impl Fn(&[String]) -> bool);
    /// The user that the first Pyramid sees in these clients, or the status of its refusal.
    fn principal(&self) -> Result<String, u16>;
    /// Sends a request whose response does not end, and reads it up to the line that has `first`.
    fn open_stream(&self, node: &str, method: &str, path: &str, first: &str) -> OpenResponse;
}

impl ShortRequests for Cluster {
    #[track_caller]
    fn shell(&self, line: &str) -> String {
        self.run(&words(line))
    }

    fn try_shell(&self, line: &str) -> FinishedCommand {
        self.try_run(&words(line))
    }

    #[track_caller]
    fn text_at(&self, node: &str, method: &str, path: &str, body: Value) -> (u16, String) {
        let body = match body {
            Value::Null => None,
            Value::String(text) => Some(text),
            document => Some(document.to_string()),
        };
        let response = self.exchange_http(node, method, path, "", body).unwrap();
        (response.status, response.body)
    }

    fn status_of(&self, path: &str) -> u16 {
        self.request_at(NODE, "GET", path, Value::Null).status
    }

    #[track_caller]
    fn query_at(&self, node: &str, query: &str) -> (u16, String) {
        self.text_at(node, "POST", "/v1/sql", json!({ "query": query, "format": "csv" }))
    }

    #[track_caller]
    fn rows(&self, query: &str) -> Vec<String> {
        let (status, text) = self.query_at(NODE, query);
        assert_eq!(status, 200, "{query}: {text}");
        text.lines().skip(1).map(str::to_owned).collect()
    }

    #[track_caller]
    fn wait_audit(&self, query: &str, is_done: impl Fn(&[String]) -> bool) {
        wait_until("the audit log", || self.status_of("/v1/logs/__audit") == 200);
        eventually(query, || self.rows(query), |rows| is_done(rows));
    }

    fn principal(&self) -> Result<String, u16> {
        let response = self.request_at(NODE, "GET", "/v1/login", Value::Null);
        match response.status {
            200 => Ok(response.ok()["principal"].text().to_owned()),
            status => Err(status),
        }
    }

    #[track_caller]
    fn open_stream(&self, node: &str, method: &str, path: &str, first: &str) -> OpenResponse {
        let mut stream = BufReader::new(self.send_http(node, method, path, "", None).unwrap());
        let mut text = String::new();
        while !text.contains(first) {
            assert!(stream.read_line(&mut text).unwrap() > 0, "no {first} in {text}");
        }
        OpenResponse { line: text.lines().last().unwrap().to_owned(), stream }
    }
}

/// A response that the node still sends.
struct OpenResponse {
    /// The last line that was read.
    line: String,
    stream: BufReader<Box<dyn Socket>>,
}

impl OpenResponse {
    /// Waits for its end, and returns the error in its last line.
    #[track_caller]
    fn error(mut self) -> Value {
        let mut rest = String::new();
        self.stream.read_to_string(&mut rest).unwrap();
        let last = rest.lines().rfind(|line| line.starts_with('{')).expect(&rest);
        serde_json::from_str::<Value>(last).unwrap()["error"].take()
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs a command that has only the profiles in the test's folder, and no variable for a login.
fn shell_with_profiles(line: &str, input: &str) -> FinishedCommand {
    RunningCommand::start(binary::command(words(line)), input.as_bytes()).finish()
}

/// Writes a file into the test's folder, and returns its path.
fn write_file(name: &str, content: &str) -> String {
    let path = std::env::temp_dir().join(name);
    std::fs::write(&path, content).unwrap();
    path.display().to_string()
}

#[track_caller]
fn assert_contains(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "no {part:?} in {text}");
}
