//! Runs the commands in `docs/` in their order, with a node on the default ports
//! and in a network namespace.

use pyralog_tests::binary;
use pyralog_tests::flights::repository;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

/// Starts a command and waits until it prints `ready`.
const SERVE: &str = r#"
set -euo pipefail
ip link set lo up
serve() {
    local out="out.$RANDOM"
    touch "$out"
    "$@" > "$out" 2>&1 &
    server=$!
    # Ends without a match when the server has ended.
    grep -qxm 1 ready <(tail -n +1 -f --pid "$server" "$out") || { cat "$out"; return 1; }
}
"#;

/// The shell commands in a text, one string per block.
fn blocks(text: &str) -> Vec<String> {
    let blocks = text.split("```sh\n").skip(1);
    blocks.map(|block| typed(block.split("```").next().unwrap())).collect()
}

/// Removes the interactive `pyralog sql`, which needs a terminal.
fn typed(block: &str) -> String {
    let is_prompt = |line: &&str| line.split('#').next().unwrap().trim() == "pyralog sql";
    block.lines().filter(|line| !is_prompt(line)).map(|line| format!("{line}\n")).collect()
}

/// The commands below a heading of the tour.
fn tour(heading: &str) -> Vec<String> {
    let tour = fs::read_to_string(repository().join("docs/tour.md")).unwrap();
    let (_, section) = tour.split_once(&format!("\n## {heading}\n")).expect("the heading");
    blocks(section.split("\n## ").next().unwrap())
}

/// Runs a script in a folder with `examples/`, as in a clone. Returns its output.
fn run(folder: &Path, script: &str) -> String {
    let example = folder.join("examples");
    if !example.exists() {
        symlink(repository().join("examples"), example).unwrap();
    }
    let path = std::env::var("PATH").unwrap_or_default();
    let output = Command::new("unshare")
        // In a user namespace, root could not read the folders of other users.
        .args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"))
        // Mounts of other tests must not stay busy in this namespace, so unmounts propagate to it.
        .args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["--propagation", "slave", "bash", "-c"])
        .arg(format!("{SERVE}{script}"))
        .current_dir(folder)
        .env(
            "PATH",
            format!("{}:{path}:/sbin:/usr/sbin", binary::path().parent().unwrap().display()),
        )
        .env("HOME", folder)
        .stdin(std::process::Stdio::null())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}\n{said}\n{errors}", output.status);
    said
}

/// Runs the commands beside the demo.
fn run_beside_demo(flags: &str, typed: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let script = format!(
        "serve pyralog dev --demo {flags}\n\
         {typed}\nkill -INT $server\nwait $server"
    );
    run(folder.path(), &script)
}

#[test]
#[ignore = "needs namespaces"]
fn the_tour_works() {
    check_tour(&run_beside_demo("", &tour("Try it").join("\n")));
}

#[test]
#[ignore = "soak: needs namespaces"]
fn the_tour_works_on_three_nodes_after_a_kill() {
    let mut blocks = tour("Try it");
    blocks.insert(1, "pyralog dev kill pyramid-3".to_owned());
    check_tour(&run_beside_demo("--nodes 3", &blocks.join("\n")));
}

fn check_tour(said: &str) {
    for expected in
        ["hello\nworld\nhello\nworld\n", "EWR", "Bergen", "  1815\n", "invoices", "public.flights"]
    {
        assert!(said.contains(expected), "{expected:?} is missing from:\n{said}");
    }
}

#[test]
#[ignore = "needs namespaces"]
fn the_examples_in_docs_work() {
    let mut typed = String::new();
    for page in [
        "demo.md",
        "clients.md",
        "http.md",
        "ids.md",
        "logs.md",
        "sql.md",
        "postgres.md",
        "column-files.md",
    ] {
        let page = fs::read_to_string(repository().join("docs").join(page)).unwrap();
        typed += &blocks(&page).join("\n").replace("curl ", "curl --fail-with-body -sS ");
    }
    let said = run_beside_demo("", &typed);
    for expected in ["one\ntwo\n", "on time", "nightly-report", "Oslo", "EWR"] {
        assert!(said.contains(expected), "{expected:?} is missing from:\n{said}");
    }
}

#[test]
#[ignore = "needs namespaces"]
fn the_programs_in_docs_work() {
    let page = fs::read_to_string(repository().join("docs/programs.md")).unwrap();
    let typed = blocks(&page).join("\n");
    let script = format!("serve pyralog dev\n{typed}\nkill -INT $server\nwait $server");
    let said = run(tempfile::tempdir().unwrap().path(), &script);
    // A comment behind a command has its output.
    let comments = typed.lines().filter_map(|line| line.split_once("  # "));
    for expected in comments.flat_map(|(_, comment)| comment.split(" and ")) {
        let is_printed = said.lines().any(|line| line.trim() == expected);
        assert!(is_printed, "{expected:?} is missing from:\n{said}");
    }
}

#[test]
#[ignore = "needs namespaces"]
fn the_local_cluster_example_works() {
    let folder = tempfile::tempdir().unwrap();
    let [start, typed] = <[String; 2]>::try_from(tour("Try a cluster")).unwrap();
    let said =
        run(folder.path(), &format!("serve {start}\n{typed}\nkill -INT $server\nwait $server"));
    assert!(said.contains("obelisk-3"), "{said}");
}
