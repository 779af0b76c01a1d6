//! Names, addresses and arguments of the nodes in a local cluster.

use crate::reserved_ports::ReservedPorts;
use crate::telemetry::LogFormat;
use clap::ValueEnum;
use pyralog_text::failure::Failure;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone)]
pub struct LocalClusterOptions {
    /// Number of Obelisks, and number of Pyramids.
    pub nodes: u32,
    /// Directory for all data. `None` uses a temporary directory, which is removed afterwards.
    pub data_dir: Option<PathBuf>,
    /// The configuration file of all nodes.
    pub config: Option<PathBuf>,
    /// Use free ports instead of the default ones.
    pub random_ports: bool,
    /// The format of the logs of the nodes, if the flag is given.
    pub log_format: Option<LogFormat>,
    /// The bucket of the Pyramids, if the flag is given.
    pub tier_url: Option<String>,
    /// Load the example data.
    pub demo: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalNode {
    pub name: String,
    pub role: &'static str,
    /// Address for Kafka clients, of a Pyramid.
    pub kafka: Option<String>,
    /// Address for PostgreSQL clients, of a Pyramid.
    pub sql: Option<String>,
    /// Address for other nodes.
    pub link: String,
    pub http: String,
    pub folder: PathBuf,
    /// Link addresses of all Obelisks, comma-separated.
    obelisks: String,
    config: Option<PathBuf>,
    tier_url: Option<String>,
    log_format: Option<LogFormat>,
}

impl LocalNode {
    /// Column names of `row`.
    pub const HEAD: &[&str] = &["node", "http", "kafka", "nodes", "process"];

    pub fn row(&self, process: u32) -> Vec<String> {
        vec![
            self.name.clone(),
            format!("http://{}", self.http),
            self.kafka.clone().unwrap_or_default(),
            self.link.clone(),
            process.to_string(),
        ]
    }

    pub fn log(&self) -> PathBuf {
        self.folder.with_extension("log")
    }

    /// Command-line arguments. The node exits when the process `parent` does.
    pub fn arguments(&self, parent: u32) -> Vec<OsString> {
        let own = self.kafka.as_ref().unwrap_or(&self.link);
        let parent = parent.to_string();
        let pairs = [
            ("--role", self.role),
            ("--node-id", &self.name),
            ("--listen-addr", own),
            ("--http-addr", &self.http),
            ("--pharaoh-endpoints", &self.obelisks),
            ("--end-with", &parent),
        ];
        let mut arguments: Vec<OsString> =
            pairs.iter().flat_map(|(flag, value)| [flag.into(), value.into()]).collect();
        arguments.extend(["--data-dir".into(), self.folder.clone().into()]);
        arguments.push("--dev-defaults".into());
        arguments.extend(self.config.iter().flat_map(|file| ["--config".into(), file.into()]));
        if self.kafka.is_some() {
            arguments.extend(["--link-addr".into(), self.link.clone().into()]);
            arguments.extend(self.sql.iter().map(|address| format!("--sql-addr={address}").into()));
            arguments.extend(self.tier_url.iter().map(|url| format!("--tier-url={url}").into()));
        }
        if let Some(format) = self.log_format.and_then(|format| format.to_possible_value()) {
            arguments.extend(["--log-format".into(), format.get_name().into()]);
        }
        arguments
    }
}

/// Plans the Obelisks and as many Pyramids. Their ports do not change when they are restarted.
///
/// | node | other nodes | HTTP | Kafka | PostgreSQL |
/// |---|---|---|---|---|
/// | `obelisk-1`, `obelisk-2`, … | 7070, 7072, … | 7071, 7073, … | | |
/// | `pyramid-1`, `pyramid-2`, … | 9093, 9095, … | 8080, 8081, … | 9092, 9094, … | 5433, 5434, … |
pub(super) fn plan_nodes(
    options: &LocalClusterOptions,
    folder: &Path,
    ports: &mut ReservedPorts,
) -> Result<Vec<LocalNode>, Failure> {
    let mut take = |port| reserve(ports, if options.random_ports { 0 } else { port });
    let obelisks: Vec<(String, String)> = (0..options.nodes)
        .map(|at| Ok((take(7070 + 2 * at)?, take(7071 + 2 * at)?)))
        .collect::<Result<_, Failure>>()?;
    let links: Vec<&str> = obelisks.iter().map(|(link, _)| link.as_str()).collect();
    let links = links.join(",");
    let node = |name: String, role, kafka, link, http| LocalNode {
        folder: folder.join(&name),
        obelisks: links.clone(),
        config: options.config.clone(),
        tier_url: options.tier_url.clone(),
        log_format: options.log_format,
        sql: None,
        name,
        role,
        kafka,
        link,
        http,
    };
    let mut nodes: Vec<LocalNode> = (1..)
        .zip(&obelisks)
        .map(|(at, (link, http))| {
            node(format!("obelisk-{at}"), "obelisk", None, link.clone(), http.clone())
        })
        .collect();
    for at in 0..options.nodes {
        let kafka = take(9092 + 2 * at)?;
        let (link, http) = (take(9093 + 2 * at)?, take(8080 + at)?);
        // A PostgreSQL server on this machine may have the port.
        let sql = Some(take(5433 + at).or_else(|_| take(0))?);
        nodes.push(LocalNode {
            sql,
            ..node(format!("pyramid-{}", at + 1), "pyramid", Some(kafka), link, http)
        });
    }
    ports.allow_listeners();
    Ok(nodes)
}

fn reserve(ports: &mut ReservedPorts, port: u32) -> Result<String, Failure> {
    ports.reserve(port.try_into().map_err(Failure::failed)?).map_err(|error| {
        Failure::failed(format!("cannot listen on 127.0.0.1:{port}: {error}")).help(
            "stop the process that uses the port, or use `pyralog dev --nodes 3 --random-ports`",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_its_own_ports_and_knows_all_obelisks() {
        let options = LocalClusterOptions {
            nodes: 3,
            data_dir: None,
            config: None,
            random_ports: true,
            log_format: None,
            tier_url: None,
            demo: false,
        };
        let nodes = plan_nodes(&options, Path::new("/d"), &mut ReservedPorts::default()).unwrap();
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        let expect = ["obelisk-1", "obelisk-2", "obelisk-3", "pyramid-1", "pyramid-2", "pyramid-3"];
        assert_eq!(names, expect);
        let kafka = nodes.iter().filter_map(|node| node.kafka.as_ref());
        let mut addresses: Vec<&String> =
            nodes.iter().flat_map(|node| [&node.link, &node.http]).chain(kafka).collect();
        addresses.sort_unstable();
        addresses.dedup();
        assert_eq!(addresses.len(), 15);
        let links = nodes[..3].iter().map(|node| node.link.as_str()).collect::<Vec<_>>().join(",");
        assert!(nodes.iter().all(|node| node.obelisks == links));
        let arguments = nodes[3].arguments(7);
        assert!(
            arguments.windows(2).any(|pair| pair[0] == "--link-addr" && *pair[1] == *nodes[3].link)
        );
    }
}
