//! `pyralog batuta repl --server`: the forms of the prompt run in a node.

use super::prompt::FormEvaluator;
use super::{report, sources};
use crate::client::{ApiClient, ResponseLines, empty_body, encode_path_segment};
use hyper::Method;
use pyralog_api::{DeployProgramRequest, OpenedPrompt, PromptOutcome};
use pyralog_batuta::ProgramSource;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::path::Path;
use tokio::runtime::{Builder, Runtime};

pub struct NodeEvaluator {
    client: ApiClient,
    path: String,
    /// The node ends the prompt when this response is closed.
    _connection: ResponseLines,
    runtime: Runtime,
    /// All inputs and files so far. A fault may be in any of them.
    sources: Vec<ProgramSource>,
    inputs: u64,
    names: Vec<String>,
}

impl NodeEvaluator {
    /// Without `servers`, uses the same ones as the other commands.
    pub fn connect(servers: Option<String>) -> Result<NodeEvaluator, Failure> {
        let servers = servers.or_else(|| std::env::var("PYRALOG_SERVER").ok());
        let client = ApiClient::select(
            servers.as_deref(),
            std::env::var("PYRALOG_PROFILE").ok().as_deref(),
        )?;
        let runtime =
            Builder::new_current_thread().enable_all().build().map_err(Failure::failed)?;
        let mut connection =
            runtime.block_on(client.stream(Method::POST, "/v1/prompts", empty_body()))?;
        let line = runtime.block_on(connection.next_line())?.unwrap_or_default();
        let OpenedPrompt { prompt } = serde_json::from_slice(&line).map_err(|error| {
            Failure::failed(format!("cannot decode the server's response: {error}"))
        })?;
        let path = format!("/v1/prompts/{}", encode_path_segment(&prompt));
        let (sources, names) = (Vec::new(), Vec::new());
        Ok(NodeEvaluator {
            client,
            path,
            _connection: connection,
            runtime,
            sources,
            inputs: 0,
            names,
        })
    }
}

impl FormEvaluator for NodeEvaluator {
    fn evaluate(&mut self, text: &str) -> Result<(), Failure> {
        self.inputs += 1;
        let input = ProgramSource { name: format!("input-{}", self.inputs), text: text.to_owned() };
        let request =
            DeployProgramRequest { sources: sources::with_required(Path::new(""), input)? };
        let outcome: PromptOutcome =
            self.runtime.block_on(self.client.post(&self.path, &request))?;
        for line in &outcome.lines {
            match line.kind.as_str() {
                "print" => output::print_line(&line.text)?,
                _ => output::print_note(&format!("{}: {}", line.origin, line.text)),
            }
        }
        if !outcome.diagnostics.is_empty() {
            return Err(report::not_compiled(&outcome.diagnostics, &request.sources));
        }
        for source in request.sources {
            if !self.sources.iter().any(|known| known.name == source.name) {
                self.sources.push(source);
            }
        }
        self.names = outcome.names;
        match (outcome.fault, outcome.value) {
            (Some(fault), _) => Err(report::faulted(&fault, &self.sources)),
            (None, Some(value)) => output::print_line(value),
            (None, None) => Ok(()),
        }
    }

    fn names(&self) -> Vec<String> {
        self.names.clone()
    }
}
