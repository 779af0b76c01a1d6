//! Every interface checks log names, and names never become paths.

use pyralog_simulated::simulate;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::NodePlan;
use pyralog_tests::{binary, http};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};

/// Invalid log names.
fn hostile() -> Vec<String> {
    let fixed = ["../x", "..", ".", "", "a/b", "/etc/x", "a\0b", "ä", "__groups", "a b", "..\\x"];
    fixed.into_iter().map(str::to_owned).chain(["a".repeat(250), "../".repeat(80)]).collect()
}

/// All paths below a folder, except the data directory.
fn outside(folder: &Path, data: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> = entries.filter(|path| path != data).collect();
    let below: Vec<PathBuf> =
        found.iter().filter(|path| path.is_dir()).flat_map(|path| outside(path, data)).collect();
    found.extend(below);
    found.sort();
    found
}

/// All file names in the data directory.
fn names_inside(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
    entries
        .flat_map(|entry| {
            let below =
                if entry.path().is_dir() { names_inside(&entry.path()) } else { Vec::new() };
            below.into_iter().chain([entry.file_name().to_string_lossy().into_owned()])
        })
        .collect()
}

#[test]
fn invalid_log_names_are_refused_by_every_interface() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("deep/down/data");
        fs::create_dir_all(data.parent().unwrap()).unwrap();
        let plan = NodePlan::new(&data, folder.path());
        let node = plan.start().unwrap();
        let before = outside(folder.path(), &data);
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        for name in hostile() {
            assert_eq!(client.create(&name, 1).unwrap(), code::INVALID_TOPIC, "{name:?}");
            // An internal name is valid, but a metadata request does not create such a log.
            let refusal = if name.starts_with("__") {
                code::UNKNOWN_TOPIC_OR_PARTITION
            } else {
                code::INVALID_TOPIC
            };
            assert_eq!(client.metadata(&name, true).unwrap(), (refusal, 0), "{name:?}");
            let produced = client.produce(&name, 0, Vec::new()).unwrap();
            assert_ne!(produced.code, code::NONE, "{name:?}");

            let response = http::post(plan.http(), "/v1/logs", &json!({ "name": name })).unwrap();
            assert_eq!(response.status, 400, "{name:?}: {}", response.body);
            assert_eq!(response.json().unwrap()["error"]["code"], "log-name-invalid", "{name:?}");
            let escaped: String = name.bytes().map(|byte| format!("%{byte:02x}")).collect();
            for (method, path) in
                [("GET", format!("/v1/logs/{escaped}")), ("DELETE", format!("/v1/logs/{escaped}"))]
            {
                let response = http::request(plan.http(), method, &path, None).unwrap();
                let is_list = name.is_empty() && method == "GET";
                assert!(
                    is_list || (400..500).contains(&response.status),
                    "{method} {name:?}: {}",
                    response.status
                );
                assert!(
                    is_list || response.json().unwrap()["error"]["code"].is_string(),
                    "{method} {name:?}"
                );
            }

            // An argument of a process cannot contain a NUL.
            if !name.contains('\0') {
                let flags = ["log", "create"].map(str::to_owned).into_iter().chain(plan.server());
                let finished = binary::run(flags.chain(["--".to_owned(), name.clone()]));
                assert_eq!(finished.code, 1, "{name:?}: {}", finished.stderr);
                assert!(
                    finished.stderr.contains("log-name-invalid"),
                    "{name:?}: {}",
                    finished.stderr
                );
            }
        }
        // The longest valid name. No file is named after it.
        let long = "a".repeat(249);
        assert_eq!(client.create(&long, 1).unwrap(), code::NONE);
        assert_eq!(client.create(&long, 1).unwrap(), code::TOPIC_ALREADY_EXISTS);
        assert_eq!(outside(folder.path(), &data), before);
        let suspicious =
            |name: &String| name.len() > 60 || name.contains("..") || name == "x" || name == "b";
        assert_eq!(names_inside(&data).into_iter().find(suspicious), None);
        node.stop().unwrap();
    });
}
