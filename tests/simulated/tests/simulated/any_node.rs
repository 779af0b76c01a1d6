//! Two Pyramids, each with partitions of its own. HTTP, SQL and the command line give the same
//! answers on both. Kafka clients are told to go to the other node.

use pyralog_simulated::simulate;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::{batch, binary, http, wait};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const PARTITIONS: usize = 4;
/// The first log is created at the first Pyramid, and the second one at the second.
const LOGS: [&str; 2] = ["north", "south"];
/// How long an error about a dead node may take.
const ERROR_TIME_MAX: Duration = Duration::from_secs(12);

struct Cluster {
    plans: [NodePlan; 2],
    pyramids: [Option<ServerProcess>; 2],
    _obelisk: ServerProcess,
    _folder: TempDir,
}

impl Cluster {
    fn start() -> Cluster {
        let folder = tempfile::tempdir().unwrap();
        let obelisk = NodePlan::obelisk(folder.path());
        let plans = ["pyramid-1", "pyramid-2"]
            .map(|name| NodePlan::pyramid(folder.path(), name, &[obelisk.link_port]));
        let _obelisk = obelisk.start().unwrap();
        let pyramids = plans.each_ref().map(|plan| Some(plan.start().unwrap()));
        let cluster = Cluster { plans, pyramids, _obelisk, _folder: folder };
        let nodes = || cluster.sql(0, "SELECT count(*) FROM sys.nodes WHERE roles = 'pyramid'");
        assert!(wait::holds(READY_TIMEOUT, || nodes() == "[[2]]"), "{}", nodes());
        for (log, node) in LOGS.iter().zip([0, 1]) {
            let create = json!({ "name": log, "partitions": PARTITIONS });
            let created = http::post(cluster.http(node), "/v1/logs", &create).unwrap();
            assert_eq!(created.status, 201, "{}", created.body);
            let is_known = || cluster.get(1 - node, &format!("/v1/logs/{log}")).0 == 200;
            assert!(wait::holds(READY_TIMEOUT, is_known), "{log}");
        }
        cluster
    }

    fn http(&self, node: usize) -> SocketAddr {
        self.plans[node].http()
    }

    fn get(&self, node: usize, path: &str) -> (u16, String) {
        let response = http::get(self.http(node), path).unwrap();
        (response.status, response.body)
    }

    fn json(&self, node: usize, path: &str) -> Value {
        let (status, body) = self.get(node, path);
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    /// Appends records with these keys and values, and returns their number.
    fn produce(&self, node: usize, log: &str, records: &[Value]) -> u64 {
        let body: Vec<String> = records.iter().map(Value::to_string).collect();
        let path = format!("/v1/logs/{log}/records");
        let produced = http::request(self.http(node), "POST", &path, Some(body.join("\n")));
        let produced = produced.unwrap();
        let summary: Value = serde_json::from_str(produced.body.lines().last().unwrap()).unwrap();
        summary["records"].as_u64().unwrap_or_else(|| panic!("{}", produced.body))
    }

    /// The rows of a query, or its error.
    fn sql(&self, node: usize, query: &str) -> String {
        let answer = http::request(self.http(node), "POST", "/v1/sql", Some(query.to_owned()));
        let body = answer.unwrap().body;
        let lines = body.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let mut rows = Vec::new();
        for line in lines {
            if !line["error"].is_null() {
                return line["error"].to_string();
            }
            rows.extend(line["rows"].as_array().cloned().unwrap_or_default());
        }
        Value::Array(rows).to_string()
    }

    /// Runs a command at a node. It must succeed.
    fn command(&self, node: usize, arguments: &[&str]) -> String {
        let server = self.plans[node].server();
        let all = arguments.iter().copied().chain(server.iter().map(String::as_str));
        let finished = binary::run(all);
        assert_eq!(finished.code, 0, "{arguments:?}: {}", finished.stderr);
        finished.stdout
    }

    /// The lines of a text that both nodes must return, in any order.
    #[track_caller]
    fn same_lines(&self, read: impl Fn(usize) -> String) -> Vec<String> {
        let [first, second] = [0, 1].map(|node| {
            let mut lines: Vec<String> = read(node).lines().map(str::to_owned).collect();
            lines.sort();
            lines
        });
        assert_eq!(first, second);
        first
    }
}

fn records(node: usize) -> Vec<Value> {
    let record = |number: usize| {
        let key = format!("key-{}", number % 10);
        let value = format!("{node}-{number}");
        json!({ "key": key, "value": value, "partition": number % PARTITIONS })
    };
    (0..1_000).map(record).collect()
}

#[test]
fn every_node_answers_for_all_partitions() {
    simulate(|| {
        let cluster = Cluster::start();
        for log in LOGS {
            for node in [0, 1] {
                assert_eq!(cluster.produce(node, log, &records(node)), 1_000);
            }
            let all = cluster.same_lines(|node| {
                cluster.get(node, &format!("/v1/logs/{log}/records?until_end=true")).1
            });
            assert_eq!(all.len(), 2_000);
            let path = format!("/v1/logs/{log}/keys/key-3?all=true&limit=1000");
            assert_eq!(cluster.same_lines(|node| cluster.get(node, &path).1).len(), 200);
            let described = cluster.same_lines(|node| {
                let log = cluster.json(node, &format!("/v1/logs/{log}"));
                log["partitions"].as_array().unwrap().iter().map(|p| format!("{p}\n")).collect()
            });
            assert!(described.iter().all(|partition| partition.contains("\"high\":500")));
            let query = format!(
                "SELECT _partition, count(*), count(DISTINCT _value), min(_offset), max(_offset)
             FROM {log} WHERE _key <> 'key-3' GROUP BY _partition ORDER BY _partition"
            );
            assert!(cluster.same_lines(|node| cluster.sql(node, &query))[0].starts_with("[[0,"));
            let newest =
                format!("SELECT _partition, _value FROM {log} ORDER BY _offset DESC, 1 LIMIT 4");
            cluster.same_lines(|node| cluster.sql(node, &newest));
        }
        let joined = "SELECT count(*) FROM north JOIN south USING (_value)";
        assert_eq!(cluster.same_lines(|node| cluster.sql(node, joined)), ["[[2000]]"]);
        let state = "SELECT log, partition, high, bytes, error FROM sys.partitions WHERE log IN ('north', 'south')";
        let state = cluster.same_lines(|node| cluster.sql(node, state));
        assert!(!state[0].contains("null,"), "{state:?}");
        let sums = "SELECT name, records FROM sys.logs WHERE NOT internal ORDER BY name";
        assert_eq!(
            cluster.same_lines(|node| cluster.sql(node, sums)),
            [r#"[["north",2000],["south",2000]]"#]
        );
        commands_work_on_every_node(&cluster);
        kafka_clients_are_sent_to_the_other_node(&cluster);
    });
}

fn commands_work_on_every_node(cluster: &Cluster) {
    for log in LOGS {
        let read =
            cluster.same_lines(|node| cluster.command(node, &["consume", log, "--until-end"]));
        assert_eq!(read.len(), 2_000);
        cluster.same_lines(|node| cluster.command(node, &["get", log, "key-7"]));
        cluster.same_lines(|node| cluster.command(node, &["log", "describe", log]));
        let count = format!("SELECT count(*) FROM {log}");
        cluster.same_lines(|node| cluster.command(node, &["sql", &count]));
    }
}

fn kafka_clients_are_sent_to_the_other_node(cluster: &Cluster) {
    let mut clients = cluster.plans.each_ref().map(|p| KafkaClient::connect(p.kafka()).unwrap());
    let mut codes = BTreeSet::new();
    for log in LOGS {
        for partition in 0..PARTITIONS as i32 {
            let mut at = clients.each_mut().map(|client| {
                let batch = batch::encode(&[batch::PlainRecord::value("kafka")]);
                client.produce(log, partition, batch).unwrap().code
            });
            at.sort_unstable();
            codes.insert(at);
        }
    }
    assert_eq!(codes, BTreeSet::from([[code::NONE, code::NOT_LEADER_OR_FOLLOWER]]));
}

#[test]
fn records_that_are_sent_on_keep_their_order() {
    simulate(|| {
        let cluster = Cluster::start();
        for log in LOGS {
            // Batches have at most 1,000 records.
            let records: Vec<Value> = (0..30_000)
                .map(|n| json!({ "value": n.to_string(), "partition": n % 2 }))
                .collect();
            for node in [0, 1] {
                cluster.produce(node, log, &records);
            }
            for partition in [0, 1] {
                let path = format!("/v1/logs/{log}/records?until_end=true&partition={partition}");
                let (_, body) = cluster.get(0, &path);
                let value = |line: &str| {
                    let record: Value = serde_json::from_str(line).unwrap();
                    record["value"].as_str().unwrap().parse::<u32>().unwrap()
                };
                let values: Vec<u32> = body.lines().map(value).collect();
                let expect: Vec<u32> = (0..30_000).filter(|n| n % 2 == partition).collect();
                assert_eq!(values, [&expect[..], &expect[..]].concat(), "{log} {partition}");
            }
        }
    });
}

#[test]
fn consumer_groups_are_managed_at_every_node() {
    simulate(|| {
        let cluster = Cluster::start();
        let names: Vec<String> = (0..20).map(|number| format!("group {number}/ü")).collect();
        for (number, name) in names.iter().enumerate() {
            let log = LOGS[number / 2 % 2];
            let reset = ["group", "reset", name, "--log", log, "--to-earliest"];
            cluster.command(number % 2, &reset);
        }
        let listed = cluster.same_lines(|node| {
            let groups = cluster.json(node, "/v1/groups")["groups"].clone();
            groups.as_array().unwrap().iter().map(|group| format!("{group}\n")).collect()
        });
        assert_eq!(listed.len(), names.len());
        let offsets = "SELECT group_name, log, count(*), sum(high), sum(lag) FROM sys.group_offsets
                   GROUP BY 1, 2 ORDER BY 1, 2";
        let rows = cluster.same_lines(|node| cluster.sql(node, offsets));
        assert_eq!(rows[0].matches(",4,0,0]").count(), names.len(), "{rows:?}");
        let groups = "SELECT group_name, state, generation FROM sys.groups ORDER BY 1";
        assert_eq!(
            cluster.same_lines(|node| cluster.sql(node, groups))[0].matches("Empty").count(),
            20
        );
        for (number, name) in names.iter().enumerate() {
            let described =
                cluster.same_lines(|node| cluster.command(node, &["group", "describe", name]));
            assert_eq!(
                described
                    .iter()
                    .filter(|line| line.contains("north") || line.contains("south"))
                    .count(),
                4
            );
            cluster.command((number + 1) % 2, &["group", "delete", name]);
        }
        assert_eq!(cluster.json(0, "/v1/groups"), json!({ "groups": [] }));
        assert_eq!(cluster.json(1, "/v1/groups"), json!({ "groups": [] }));
        let missing = [0, 1].map(|node| cluster.get(node, "/v1/groups/nobody").0);
        assert_eq!(missing, [404, 404]);
    });
}

#[test]
fn a_dead_or_frozen_node_is_named_within_seconds() {
    simulate(|| {
        let mut cluster = Cluster::start();
        for log in LOGS {
            cluster.produce(0, log, &records(0));
        }
        // This reader has received all records and waits for more.
        let reader = TcpStream::connect(cluster.http(0)).unwrap();
        reader.set_read_timeout(Some(READY_TIMEOUT)).unwrap();
        let request =
            "GET /v1/logs/south/records HTTP/1.1\r\nhost: tests\r\nconnection: close\r\n\r\n";
        (&reader).write_all(request.as_bytes()).unwrap();
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        let records = lines.by_ref().filter(|line| line.contains("\"offset\""));
        assert_eq!(records.take(1_000).count(), 1_000);
        cluster.pyramids[1].as_ref().unwrap().signal(Signal::STOP).unwrap();
        check_errors(&cluster);
        assert!(lines.any(|line| line.contains("pyramid-2")));
        cluster.pyramids[1].take().unwrap().kill().unwrap();
        check_errors(&cluster);
        cluster.pyramids[1] = Some(cluster.plans[1].start().unwrap());
        let count = || cluster.sql(0, "SELECT count(*) > 999 FROM south");
        assert!(wait::holds(READY_TIMEOUT, || count() == "[[true]]"), "{}", count());
    });
}

/// The second Pyramid does not respond.
fn check_errors(cluster: &Cluster) {
    let timed = |what: &str, request: &dyn Fn() -> String| {
        let began = Instant::now();
        let answer = request();
        assert!(answer.contains("pyramid-2"), "{what}: {answer}");
        assert!(began.elapsed() < ERROR_TIME_MAX, "{what}: {:?}", began.elapsed());
    };
    timed("read", &|| cluster.get(0, "/v1/logs/south/records?until_end=true").1);
    timed("key", &|| cluster.get(0, "/v1/logs/south/keys/key-1").1);
    timed("describe", &|| cluster.get(0, "/v1/logs/south").1);
    timed("append", &|| {
        let body = (0..PARTITIONS).map(|p| json!({ "value": "x", "partition": p }).to_string());
        let body = body.collect::<Vec<_>>().join("\n");
        http::request(cluster.http(0), "POST", "/v1/logs/south/records", Some(body)).unwrap().body
    });
    // Queries have no time limit here, because their threads run only while the machine is idle.
    let count = cluster.sql(0, "SELECT count(*) FROM south");
    assert!(count.contains("pyramid-2"), "{count}");
    let states = cluster.sql(0, "SELECT log, high, error FROM sys.partitions ORDER BY 1");
    assert!(states.contains("south\",null,\"node 'pyramid-2'"), "{states}");
    assert!(states.contains("north\",250,null"), "{states}");
}
