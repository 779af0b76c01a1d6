//! Every system table, and the statements that could show a name.

use crate::security::ShortRequests;
use pyralog_simulated::Cluster;

const WITHOUT_RIGHTS: [&str; 2] = ["tables", "columns"];
const OF_THE_CLUSTER: [&str; 5] = ["nodes", "disks", "mirrors", "actors", "config"];

#[track_caller]
pub fn ask(guest: &Cluster, node: &str, query: &str) -> (u16, String) {
    let (status, text) = guest.query_at(node, query);
    assert!(!text.contains("secret"), "{query}: {text}");
    (status, text)
}

pub fn try_all(guest: &Cluster) {
    let tables = guest.as_admin().rows("SELECT name FROM sys.tables");
    for node in &guest.pyramids() {
        for table in tables.iter().map(String::as_str) {
            let (status, text) = ask(guest, node, &format!("SELECT * FROM sys.{table}"));
            assert_eq!(status, if OF_THE_CLUSTER.contains(&table) { 403 } else { 200 }, "{table}");
            let has_rows = status == 200 && text.lines().count() != 1;
            assert!(!has_rows || WITHOUT_RIGHTS.contains(&table), "{table}: {text}");
        }
        for query in [
            "SHOW TABLES",
            "SHOW FUNCTIONS",
            "SELECT * FROM information_schema.columns",
            "SELECT * FROM information_schema.routines",
            "SELECT * FROM information_schema.views",
        ] {
            let (status, text) = ask(guest, node, query);
            let ends_word =
                |rest: &str| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_');
            let has_name =
                text.contains("target.net") || text.split(",target").skip(1).any(ends_word);
            assert!(status == 200 && !has_name, "{query}: {text:.500}");
        }
        for form in [
            "SELECT count(*) FROM NAME",
            "DESCRIBE NAME",
            "EXPLAIN SELECT * FROM log.NAME",
            "SELECT NAME.net(1.0)",
        ] {
            let (status, text) = ask(guest, node, &form.replace("NAME", "target"));
            assert!([400, 403].contains(&status), "{form}: {text}");
            assert_eq!(ask(guest, node, &form.replace("NAME", "absent")).0, status, "{form}");
        }
        for query in [
            "SELECT * FROM secre",
            "SELECT secre.net(1.0)",
            "SELECT * FROM __programs",
            "SELECT * FROM __audit",
        ] {
            assert!([400, 403].contains(&ask(guest, node, query).0), "{query}");
        }
    }
}
