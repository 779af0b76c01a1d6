//! Commands and HTTP requests to a cluster. None is repeated unless its name says so.

use crate::{Cluster, PATIENCE, eventually, note};
use anyhow::Result;
use pyralog_tests::binary::{self, FinishedCommand, RunningCommand};
use pyralog_tests::http::{self, HttpResponse};
use pyralog_tests::postgres::Socket;
use serde_json::{Value, json};
use std::process::Command;

/// The exit code of a command that may succeed later.
const EXIT_RETRY: i32 = 4;
const RETRY_REMEDIES: [&str; 3] = ["retry", "refresh", "go-elsewhere"];

/// Reads a JSON value that must have a certain type.
pub trait JsonValue {
    /// The text of a string.
    fn text(&self) -> &str;
    /// An integer.
    fn number(&self) -> i64;
    /// The items of an array.
    fn items(&self) -> &[Value];
}

impl JsonValue for Value {
    #[track_caller]
    fn text(&self) -> &str {
        let Some(text) = self.as_str() else { panic!("{self} is no string") };
        text
    }

    #[track_caller]
    fn number(&self) -> i64 {
        let Some(number) = self.as_i64() else { panic!("{self} is no integer") };
        number
    }

    #[track_caller]
    fn items(&self) -> &[Value] {
        let Some(items) = self.as_array() else { panic!("{self} is no array") };
        items
    }
}

/// A response of the HTTP API.
#[derive(Debug, Clone)]
pub struct ApiResponse {
    /// Such as 200. It is 0 if there was no response.
    pub status: u16,
    /// The JSON documents of the body. A stream has several.
    pub documents: Vec<Value>,
}

impl ApiResponse {
    /// The error that ends the response. It has `code`, `message` and `remedy`.
    pub fn error(&self) -> Option<&Value> {
        self.documents.last()?.get("error").filter(|error| error.get("code").is_some())
    }

    /// The code of that error.
    pub fn error_code(&self) -> Option<&str> {
        self.error().map(|error| error["code"].text())
    }

    /// The documents of a response that must have no error.
    #[track_caller]
    pub fn all(self) -> Vec<Value> {
        assert!((200..300).contains(&self.status) && self.error().is_none(), "{self:?}");
        self.documents
    }

    /// The first document of a response that must have no error, or null.
    #[track_caller]
    pub fn ok(self) -> Value {
        self.all().into_iter().next().unwrap_or_default()
    }
}

impl Cluster {
    /// A command for the running Pyramids, to which a test can add variables.
    pub fn command(&self, words: &[&str]) -> Command {
        let servers = self.running().into_iter().map(|name| self.url(&name));
        let mut command = binary::command(words);
        command.env("PYRALOG_SERVER", servers.collect::<Vec<_>>().join(","));
        command.envs(self.login_variables());
        command
    }

    /// Runs a command with this standard input.
    pub fn try_run_with(&self, words: &[&str], input: impl AsRef<[u8]>) -> FinishedCommand {
        let ended = RunningCommand::start(self.command(words), input.as_ref()).finish();
        note(format_args!(
            "pyralog {:.200}: exit code {} {}",
            words.join(" "),
            ended.code,
            ended.stderr
        ));
        ended
    }

    /// Runs a command that may fail.
    pub fn try_run(&self, words: &[&str]) -> FinishedCommand {
        self.try_run_with(words, "")
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub fn run(&self, words: &[&str]) -> String {
        success(words, self.try_run(words))
    }

    /// Like `run`, with this standard input.
    #[track_caller]
    pub fn run_with(&self, words: &[&str], input: impl AsRef<[u8]>) -> String {
        success(words, self.try_run_with(words, input))
    }

    /// Like `run`, where a fault of the test lets the command fail for a while with the exit code 4.
    #[track_caller]
    pub fn run_retrying(&self, words: &[&str]) -> String {
        success(
            words,
            eventually(&words.join(" "), || self.try_run(words), |ended| ended.code != EXIT_RETRY),
        )
    }

    /// The standard error of a command that must fail.
    #[track_caller]
    pub fn refused(&self, words: &[&str]) -> String {
        let ended = self.try_run(words);
        assert_ne!(ended.code, 0, "{words:?} has succeeded: {ended:?}");
        ended.stderr
    }

    /// The rows of a query as lines of CSV, from `pyralog sql`.
    #[track_caller]
    pub fn sql(&self, query: &str) -> Vec<String> {
        self.run(&["sql", "-o", "csv", query]).lines().skip(1).map(str::to_owned).collect()
    }

    /// Sends a request with any body, and returns the connection with its response. Each line of `headers` ends with CRLF.
    #[track_caller]
    pub fn send_http(
        &self,
        node: &str,
        method: &str,
        path: &str,
        headers: &str,
        body: Option<String>,
    ) -> Result<Box<dyn Socket>> {
        let login = self.authorization().map(|value| format!("authorization: {value}\r\n"));
        let (address, headers) = (self.node(node).http(), login.unwrap_or_default() + headers);
        let mut stream = self.connect(address, PATIENCE)?;
        http::send(&mut stream, address, method, path, &headers, body)?;
        Ok(stream)
    }

    /// Like `send_http`, and reads the response as text.
    #[track_caller]
    pub fn exchange_http(
        &self,
        node: &str,
        method: &str,
        path: &str,
        headers: &str,
        body: Option<String>,
    ) -> Result<HttpResponse> {
        http::receive(&mut self.send_http(node, method, path, headers, body)?)
    }

    /// Sends a request to this node. A null `body` stands for none.
    pub fn request_at(&self, node: &str, method: &str, path: &str, body: Value) -> ApiResponse {
        let body = (!body.is_null()).then(|| body.to_string());
        let response = match self.exchange_http(node, method, path, "", body) {
            Ok(response) => {
                let documents = serde_json::Deserializer::from_str(&response.body).into_iter();
                let documents = documents
                    .collect::<Result<_, _>>()
                    .unwrap_or_else(|_| vec![json!(response.body)]);
                ApiResponse { status: response.status, documents }
            }
            Err(cause) => {
                let error = json!({ "code": "no-response", "message": cause.to_string(), "remedy": "retry" });
                ApiResponse { status: 0, documents: vec![json!({ "error": error })] }
            }
        };
        response.error().inspect(|error| note(format_args!("{method} {path} at {node}: {error}")));
        response
    }

    /// Sends a request to the first running Pyramid.
    #[track_caller]
    pub fn request(&self, method: &str, path: &str, body: Value) -> ApiResponse {
        self.request_at(self.running().first().expect("a Pyramid runs"), method, path, body)
    }

    /// Like `request`, where a fault of the test causes errors for a while whose remedy is another attempt.
    #[track_caller]
    pub fn request_retrying(&self, method: &str, path: &str, body: Value) -> ApiResponse {
        let is_final = |response: &ApiResponse| {
            response
                .error()
                .is_none_or(|error| !RETRY_REMEDIES.iter().any(|remedy| error["remedy"] == *remedy))
        };
        eventually(path, || self.request(method, path, body.clone()), is_final)
    }

    /// The document of a GET request that must succeed.
    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.request("GET", path, Value::Null).ok()
    }

    /// The document of a POST request that must succeed.
    #[track_caller]
    pub fn post(&self, path: &str, body: Value) -> Value {
        self.request("POST", path, body).ok()
    }

    /// The sum of all series of a metric on this node.
    #[track_caller]
    pub fn metric_at(&self, node: &str, name: &str) -> f64 {
        let text = self.exchange_http(node, "GET", "/metrics", "", None).unwrap().body;
        let series = text
            .lines()
            .filter_map(|line| line.strip_prefix(name).filter(|rest| rest.starts_with([' ', '{'])));
        let values: Vec<f64> =
            series.map(|rest| rest.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert!(!values.is_empty(), "{node} has no metric {name}");
        values.iter().sum()
    }

    /// The sum of a metric over the running Pyramids.
    #[track_caller]
    pub fn metric(&self, name: &str) -> f64 {
        self.running().iter().map(|node| self.metric_at(node, name)).sum()
    }

    /// The errors in the status of the backup, also those of its partitions.
    #[track_caller]
    pub fn backup_errors(&self) -> Vec<Value> {
        let backup = self.get("/v1/backup");
        let of_partitions =
            backup["partitions"].items().iter().map(|partition| &partition["error"]);
        backup["errors"]
            .items()
            .iter()
            .chain(of_partitions)
            .filter(|error| !error.is_null())
            .cloned()
            .collect()
    }

    /// Waits for an error of the backup with this code, whose message has `cause` in any case of letters.
    #[track_caller]
    pub fn wait_backup_error(&self, code: &str, cause: &str) {
        let is_expected = |error: &Value| {
            error["code"] == code && error["message"].text().to_lowercase().contains(cause)
        };
        eventually(code, || self.backup_errors(), |errors| errors.iter().any(is_expected));
    }
}

#[track_caller]
fn success(words: &[&str], ended: FinishedCommand) -> String {
    assert_eq!(ended.code, 0, "{words:?}: {}{}", ended.stdout, ended.stderr);
    ended.stdout
}
