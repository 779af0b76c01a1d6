//! The state of programs. Each node describes its own part, and the node that is asked adds up the
//! parts of the Pyramids that answer, and names the others.

use super::service::{ProgramRequest, ask};
use super::{Programs, SharedPrograms};
use crate::sql::sql_name;
use crate::{ProcessStatus, ProgramLogLine, ProgramLogPage, ProgramStatus, durable, lock};
use futures::future::join_all;
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;

const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of processes in a page. A page must fit into one message between nodes.
const PAGE_PROCESSES: usize = 1_000;

impl Programs {
    /// All programs, by name.
    pub async fn list(&self) -> Result<Vec<ProgramStatus>, ApiError> {
        let names = self.names().await?;
        let statuses = join_all(names.iter().map(|name| self.describe(name))).await;
        // A program may have been deleted meanwhile.
        Ok(statuses.into_iter().flatten().collect())
    }

    /// One program.
    pub async fn describe(&self, name: &str) -> Result<ProgramStatus, ApiError> {
        self.0.wait_until_loaded().await?;
        let mut status = self.0.local_status(name)?;
        let here = self.0.services.shen.view().node();
        let others = self.pyramids().into_iter().filter(|node| *node != here).collect();
        let request = |_| ProgramRequest::Status { name: name.to_owned() };
        let (parts, silent_nodes) = self.ask_all::<ProgramStatus>(others, request).await;
        for (_, part) in parts {
            if part.node.is_some() && status.state != "stopped" {
                (status.node, status.state) = (part.node, part.state);
            }
            status.processes += part.processes;
            status.memory_bytes += part.memory_bytes;
            status.faults += part.faults;
            status.last_error = status.last_error.or(part.last_error);
            status.actors.extend(part.actors);
            status.triggers.extend(part.triggers);
        }
        if !silent_nodes.is_empty() {
            // This list also has the partitions of nodes that do not answer.
            status.triggers = self.0.services.durable.feed_statuses().await;
            status.triggers.retain(|trigger| trigger.program == name);
        }
        status.silent_nodes = silent_nodes;
        status.actors.sort();
        status.actors.dedup();
        status.triggers.sort_by(|a, b| (&a.name, a.partition).cmp(&(&b.name, b.partition)));
        status.triggers.dedup_by(|a, b| (&a.name, a.partition) == (&b.name, b.partition));
        Ok(status)
    }

    /// The processes of all programs on all nodes. The second list has a program and a node that has not answered for it.
    pub async fn processes(&self) -> Result<(Vec<ProcessStatus>, Vec<(String, String)>), ApiError> {
        let (mut all, mut unknown) = (Vec::new(), Vec::new());
        for name in self.names().await? {
            let nodes = self.pyramids().into_iter();
            let mut cursors: BTreeMap<_, _> = nodes.map(|node| (node, String::new())).collect();
            while !cursors.is_empty() {
                let asked = std::mem::take(&mut cursors);
                let request = |node| ProgramRequest::Processes {
                    name: name.clone(),
                    after: asked[&node].clone(),
                };
                let nodes: Vec<NodeNumber> = asked.keys().copied().collect();
                let (pages, silent) = self.ask_all::<Vec<ProcessStatus>>(nodes, request).await;
                unknown.extend(silent.into_iter().map(|node| (name.clone(), node)));
                for (node, page) in pages {
                    if let Some(last) = page.get(PAGE_PROCESSES - 1) {
                        cursors.insert(node, last.address.clone());
                    }
                    all.extend(page);
                }
            }
        }
        Ok((all, unknown))
    }

    /// The recent lines of a program. With the cursor of an earlier page, only later lines.
    pub async fn logs(&self, name: &str, cursor: &str) -> Result<ProgramLogPage, ApiError> {
        self.0.wait_until_loaded().await?;
        self.0.known(name)?;
        let mut positions = parse_cursor(cursor).ok_or_else(|| {
            let message = "the cursor is invalid; use the one of the last response";
            ApiError::new(ErrorCode::RequestInvalid, message)
        })?;
        let request = |node| ProgramRequest::Lines {
            name: name.to_owned(),
            after: positions.get(&node).copied().unwrap_or(0),
        };
        let (parts, silent_nodes) =
            self.ask_all::<(Vec<ProgramLogLine>, u64)>(self.pyramids(), request).await;
        let mut lines = Vec::new();
        for (node, (part, last)) in parts {
            positions.insert(node, last);
            lines.extend(part);
        }
        lines.sort_by_key(|line| line.time_ms);
        let cursor = positions.iter().map(|(node, last)| format!("{}-{last}", node.0));
        Ok(ProgramLogPage { lines, cursor: cursor.collect::<Vec<_>>().join("."), silent_nodes })
    }

    async fn names(&self) -> Result<Vec<String>, ApiError> {
        self.0.wait_until_loaded().await?;
        Ok(lock(&self.0.known).keys().cloned().collect())
    }

    fn pyramids(&self) -> Vec<NodeNumber> {
        self.0.services.shen.view().directory().pyramids().map(|node| node.number).collect()
    }

    /// The responses of the nodes that answer, and the names of the others.
    async fn ask_all<T: DeserializeOwned>(
        &self,
        nodes: Vec<NodeNumber>,
        request: impl Fn(NodeNumber) -> ProgramRequest,
    ) -> (Vec<(NodeNumber, T)>, Vec<String>) {
        let (view, mut calls) = (self.0.services.shen.view(), Vec::new());
        let up = view.pyramids_up();
        for &node in &nodes {
            let request = up.contains(&node).then(|| request(node));
            calls.push(async move {
                ask::<T>(&self.0.services, node, &request?, REPORT_TIMEOUT).await.ok()
            });
        }
        let answers = join_all(calls).await;
        let (directory, mut responses, mut silent) = (view.directory(), Vec::new(), Vec::new());
        for (node, answer) in nodes.into_iter().zip(answers) {
            match answer {
                Some(response) => responses.push((node, response)),
                None => silent.extend(directory.node(node).map(|node| node.name.0.clone())),
            }
        }
        (responses, silent)
    }
}

/// A cursor has the last sequence number of each node: `1-734.2-90`.
fn parse_cursor(cursor: &str) -> Option<BTreeMap<NodeNumber, u64>> {
    let position = |part: &str| {
        let (node, last) = part.split_once('-')?;
        Some((NodeNumber(node.parse().ok()?), last.parse().ok()?))
    };
    cursor.split_terminator('.').map(position).collect()
}

impl SharedPrograms {
    pub(super) fn local_status(&self, name: &str) -> Result<ProgramStatus, ApiError> {
        let known = self.known(name)?;
        let (faults, last_error) = known.output.faults();
        let mut status = ProgramStatus {
            name: name.to_owned(),
            state: if known.entry.start.is_some() { "failed" } else { "stopped" }.to_owned(),
            version: known.entry.version,
            latest_version: known.entry.latest_version,
            faults,
            last_error,
            rolled_back: known.entry.rolled_back,
            ..ProgramStatus::default()
        };
        let Some(running) = known.running else { return Ok(status) };
        let state = running.state.borrow().clone();
        let declarations = state.code.program.declarations();
        let durable_actors = declarations.actors.iter().filter(|actor| actor.durable);
        let sql_functions = declarations.sql_functions.iter();
        status.state = state.phase.name().to_owned();
        status.node = state.report.map(|_| self.services.shen.view().node_name().to_owned());
        (status.processes, status.actors) = running.process_summary();
        status.memory_bytes = running.memory.bytes() as u64;
        status.durable_kinds =
            durable_actors.map(|actor| durable::kind_name(name, &actor.name)).collect();
        status.procedures = declarations.procedures.iter().map(|it| it.name.clone()).collect();
        status.sql_functions = sql_functions.map(|it| sql_name(name, &it.name)).collect();
        status.triggers = self.services.durable.own_feed_statuses();
        status.triggers.retain(|trigger| trigger.program == name);
        Ok(status)
    }

    pub(super) fn local_processes(&self, name: &str, after: &str) -> Vec<ProcessStatus> {
        let Some(running) = self.known(name).ok().and_then(|known| known.running) else {
            return Vec::new();
        };
        let mut processes = running.processes();
        processes.retain(|process| process.address() > after);
        processes.sort_by(|a, b| a.address().cmp(b.address()));
        processes.iter().take(PAGE_PROCESSES).map(|process| process.status(&running)).collect()
    }
}
