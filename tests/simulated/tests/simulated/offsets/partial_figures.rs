//! A figure does not look complete if it lacks the part of a node or of a disk.

use super::cluster_with_remote_orders;
use crate::queues::group::Group;
use pyralog_simulated::*;
use serde_json::json;
use std::thread;

const PROGRAM: &str = "
(defactor idle [] (receive :never -> (recur)))
(spawn idle)
(deftrigger watch :on :events [record] nil)
";

#[test]
fn the_figures_of_programs_name_a_silent_node() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        cluster.log("events").create_with(&[], json!({ "partitions": 12 }));
        let file = cluster.folder().join("shop.ba");
        std::fs::write(&file, PROGRAM).unwrap();
        cluster.run(&["batuta", "deploy", file.to_str().unwrap()]);
        let running = || cluster.sql("SELECT node FROM sys.triggers WHERE state = 'running'");
        let silent = eventually("the triggers", running, |nodes| nodes.len() == 12).remove(0);
        let unknown = "SELECT program, node FROM sys.processes WHERE address IS NULL";
        let sums = "SELECT count(processes), count(memory_bytes), count(faults) FROM sys.programs";
        assert_eq!(cluster.sql(unknown), [""; 0]);
        assert_eq!(cluster.sql(sums), ["1,1,1"]);

        cluster.pause(&silent);
        assert_eq!(cluster.sql("SELECT count(*) FROM sys.triggers"), ["12"]);
        assert_eq!(cluster.sql(unknown), [format!("shop,{silent}")]);
        assert_eq!(cluster.sql(sums), ["0,0,0"]);
        assert_eq!(cluster.get("/v1/programs/shop")["silent_nodes"], json!([silent]));
        let list = cluster.run(&["batuta", "list"]);
        assert!(list.contains(&format!("no answer from {silent}")), "{list}");
        let logs = cluster.try_run(&["batuta", "logs", "shop"]).stderr;
        assert!(logs.contains(&format!("no answer from {silent}")), "{logs}");
    });
}

#[test]
fn the_figures_of_groups_are_unknown_while_a_partition_is_away() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let fields = json!({ "partitions": 3, "replication_factor": 1 });
        let log = cluster.log("jobs").create_with(&[], fields);
        cluster.run(&["group", "reset", "readers", "--log=jobs", "--to-earliest"]);
        cluster.run(&["group", "create", "workers", "--share", "--log=jobs"]);
        let coordinator = cluster.coordinator(CoordinatorKind::Group, "readers");
        let away = (0..3).find(|partition| log.leader_of(*partition) != coordinator).unwrap();
        cluster.stop(&log.leader_of(away));

        let described = cluster.run_retrying(&["group", "describe", "readers"]);
        assert!(described.lines().next().unwrap().ends_with("lag -"), "{described}");
        let query = "SELECT count(*), count(locked), count(expired) FROM sys.share_partitions";
        let rows = cluster.run_retrying(&["sql", "-o", "csv", query]);
        assert_eq!(rows.lines().nth(1), Some("3,2,2"));
        for node in cluster.running() {
            let metrics = cluster.exchange_http(&node, "GET", "/metrics", "", None).unwrap().body;
            assert!(!metrics.contains("pyralog_share_locked{"), "{metrics}");
        }
    });
}

#[test]
fn the_locks_of_a_queue_are_unknown_while_only_its_partition_answers() {
    simulate(|| {
        let cluster = cluster_with_remote_orders(|cluster| {
            Group::named(cluster, "workers", "orders").create(&[]);
        });
        cluster.produce("orders", ["job"; 2]);
        let queue = Group::named(&cluster, "workers", "orders").at("pyramid-2");
        queue.accept(1);
        note("the queue stops with its node, and needs seconds to load its state again");
        cluster.stop("pyramid-2");
        cluster.start("pyramid-2");
        let [shard, leader] = ["pyramid-1", "pyramid-2"].map(|node| cluster.host(node));
        let rows = || cluster.sql("SELECT count(*), sum(locked) FROM sys.share_partitions");
        eventually("no lock", rows, |rows| *rows == ["1,0"]);
        network().add_delay(shard, leader, 350 * MILLISECOND);
        network().add_delay(leader, shard, 350 * MILLISECOND);
        advance(5 * SECOND);
        eventually("no lock", rows, |rows| *rows == ["1,0"]);
        let take = thread::spawn(move || queue.take_waiting());
        assert_eq!(rows(), ["1,"]);
        assert_eq!(take.join().unwrap().len(), 1);
        eventually("the lock", rows, |rows| *rows == ["1,1"]);
    });
}

#[test]
fn each_disk_has_a_series_of_its_free_bytes() {
    simulate(|| {
        let second = new_folder("second");
        let cluster = Cluster::plan().argument(&format!("--disks={}", second.display())).start();
        let metrics = cluster.exchange_http("pyramid-1", "GET", "/metrics", "", None).unwrap().body;
        let paths = cluster.sql("SELECT path FROM sys.disks");
        assert_eq!(paths.len(), 2);
        for path in paths {
            let series = format!("pyralog_disk_free_bytes{{path=\"{path}\"}} ");
            assert!(metrics.contains(&series), "{series} is missing");
        }
    });
}
