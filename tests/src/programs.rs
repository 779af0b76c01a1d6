//! A client for the Batuta programs of a node, over HTTP.

use crate::http::{self, HttpResponse};
use crate::wait;
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;

/// Programs have low priority, so on a busy machine they may take long.
pub const PROGRAM_TIMEOUT: Duration = Duration::from_secs(120);
/// Longer than any call of a test, and shorter than the timeout of the HTTP client.
const CALL_QUERY: &str = "?timeout_ms=25000";

/// Sends requests to one node. The methods without a `Result` panic if a request fails.
#[derive(Debug, Clone, Copy)]
pub struct ProgramClient(pub SocketAddr);

impl ProgramClient {
    /// Deploys one file, whatever the response.
    pub fn try_deploy(self, name: &str, text: &str) -> Result<HttpResponse> {
        http::request(self.0, "PUT", &format!("/v1/programs/{name}"), Some(text.to_owned()))
    }

    /// Deploys one file. Returns the state of the program.
    #[track_caller]
    pub fn deploy(self, name: &str, text: &str) -> Value {
        success(self.try_deploy(name, text)).unwrap()
    }

    /// Calls a function, whatever the response.
    pub fn try_call(self, name: &str, function: &str, arguments: Value) -> Result<HttpResponse> {
        let path = format!("/v1/programs/{name}/call/{function}{CALL_QUERY}");
        http::post(self.0, &path, &json!({ "args": arguments }))
    }

    /// The result of a function.
    #[track_caller]
    pub fn call(self, name: &str, function: &str, arguments: Value) -> Value {
        success(self.try_call(name, function, arguments)).unwrap()
    }

    /// Calls an actor, whatever the response.
    pub fn try_ask(self, actor: &str, message: Value) -> Result<HttpResponse> {
        http::post(self.0, &format!("/v1/actors/{actor}{CALL_QUERY}"), &message)
    }

    /// The reply of an actor.
    #[track_caller]
    pub fn ask(self, actor: &str, message: Value) -> Value {
        success(self.try_ask(actor, message)).unwrap()
    }

    /// The state of a program.
    #[track_caller]
    pub fn status(self, name: &str) -> Value {
        success(http::get(self.0, &format!("/v1/programs/{name}"))).unwrap()
    }

    /// `stop` or `rollback`.
    #[track_caller]
    pub fn change(self, name: &str, change: &str) -> Value {
        success(http::post(self.0, &format!("/v1/programs/{name}/{change}"), &json!({}))).unwrap()
    }

    /// The texts of a program's recent lines, each with its origin.
    pub fn logs(self, name: &str) -> String {
        let page = success(http::get(self.0, &format!("/v1/programs/{name}/logs")));
        let page = page.unwrap_or_default();
        let text = |line: &Value, field: &str| line[field].as_str().unwrap_or_default().to_owned();
        let lines = page["lines"].as_array().into_iter().flatten();
        lines.map(|line| format!("{}: {}\n", text(line, "origin"), text(line, "text"))).collect()
    }

    /// Waits until the state of a program meets a condition, and returns it.
    #[track_caller]
    pub fn wait_for(self, name: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let status = || success(http::get(self.0, &format!("/v1/programs/{name}"))).ok();
        match eventually(|| status().filter(&condition)) {
            Some(status) => status,
            None => panic!("{:#}\n{}", status().unwrap_or_default(), self.logs(name)),
        }
    }

    /// Creates a log.
    #[track_caller]
    pub fn create_log(self, name: &str, partitions: u32) {
        let request = json!({ "name": name, "partitions": partitions });
        success(http::post(self.0, "/v1/logs", &request)).unwrap();
    }

    /// Appends records such as `{"key": …, "value": …}`.
    pub fn produce(self, log: &str, records: impl IntoIterator<Item = Value>) -> Result<()> {
        let body: String = records.into_iter().map(|record| format!("{record}\n")).collect();
        let response =
            http::request(self.0, "POST", &format!("/v1/logs/{log}/records"), Some(body))?;
        ensure!(
            response.status == 200 && !response.body.contains("\"error\""),
            "{}",
            response.body
        );
        Ok(())
    }

    /// The rows of a query as a JSON array.
    pub fn try_sql(self, sql: &str) -> Result<Value> {
        let response = http::request(self.0, "POST", "/v1/sql", Some(sql.to_owned()))?;
        let mut rows = Vec::new();
        for line in response.body.lines() {
            let line: Value = serde_json::from_str(line)?;
            ensure!(line.get("error").is_none(), "{}", line["error"]["message"]);
            rows.extend(line["rows"].as_array().into_iter().flatten().cloned());
        }
        Ok(Value::Array(rows))
    }

    /// The rows of a query as a JSON array.
    #[track_caller]
    pub fn sql(self, sql: &str) -> Value {
        self.try_sql(sql).unwrap()
    }

    /// Waits until a query returns these rows.
    #[track_caller]
    pub fn wait_for_rows(self, sql: &str, expect: &Value) {
        if eventually(|| self.try_sql(sql).ok().filter(|rows| rows == expect)).is_none() {
            assert_eq!(&self.sql(sql), expect, "{sql}");
        }
    }
}

/// The document of a successful response.
pub fn success(response: Result<HttpResponse>) -> Result<Value> {
    let response = response?;
    ensure!((200..300).contains(&response.status), "{}: {}", response.status, response.body);
    response.json()
}

/// Checks that a request was refused with this code, and with these words in its message.
#[track_caller]
pub fn assert_refused(response: Result<HttpResponse>, code: &str, words: &str) {
    let response = response.unwrap();
    let error = &response.json().unwrap()["error"];
    let has_words = error["message"].as_str().is_some_and(|message| message.contains(words));
    assert!(error["code"] == code && has_words, "not {code} with {words:?}: {}", response.body);
}

/// Like [`wait::until`], with pauses that leave the processors to threads of low priority.
pub fn eventually<T>(mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    wait::until(PROGRAM_TIMEOUT, || {
        condition().or_else(|| {
            std::thread::sleep(Duration::from_millis(40));
            None
        })
    })
}
