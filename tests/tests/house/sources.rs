//! Rules for source files: module docs, length, names, and calls that are restricted to certain
//! files.

use super::{SourceFile, assert_no_violations, assert_violation, files};
use pyralog_tests::flights::repository;
use std::fs;

const LINES_MAX: usize = 700;
/// File names that say nothing about the content.
const VAGUE_FILE_NAMES: [&str; 7] =
    ["utils.rs", "util.rs", "common.rs", "helpers.rs", "types.rs", "manager.rs", "mod.rs"];
/// Marks of unfinished work. They are split, so that this file does not contain them.
const UNFINISHED: [(&str, &str); 3] = [("todo", "!("), ("unimplemen", "ted!("), ("dbg", "!(")];
/// An ignored test says why, so that the report of a run does.
const IGNORED_WITHOUT_REASON: [(&str, &str); 2] = [("#[ign", "ore]"), ("#[ign", "ore = \"\"")];
/// Paths that exist only on one machine.
const MACHINE_PATHS: [(&str, &str); 3] = [("/wo", "rk/"), ("/ro", "ot/"), ("/ho", "me/")];

/// A call that only certain files may use.
struct RestrictedCall {
    call: &'static str,
    homes: &'static [&'static str],
    instead: &'static str,
}

const RESTRICTED_CALLS: [RestrictedCall; 7] = [
    RestrictedCall {
        call: "SystemTime::now",
        homes: &["storage/env/src/real/clock.rs"],
        instead: "pyralog_env::Clock",
    },
    RestrictedCall {
        call: "std::time::Instant::now",
        homes: &["storage/env/src/real/clock.rs"],
        instead: "pyralog_env::Clock",
    },
    RestrictedCall {
        call: "thread::spawn(",
        homes: &["actors/disk/src/thread.rs"],
        instead: "an actor, or the threads of actors/disk",
    },
    RestrictedCall {
        call: "thread::Builder",
        homes: &["actors/disk/src/thread.rs", "storage/log/src/segment_writer/parallel.rs"],
        instead: "an actor, or the threads of actors/disk",
    },
    RestrictedCall { call: "println!(", homes: &["bin/"], instead: "returned text, or tracing" },
    RestrictedCall {
        call: "use ractor",
        homes: &["supervisors/", "actors/", "bin/"],
        instead: "plain calls: storage knows no actors",
    },
    RestrictedCall {
        call: "use anyhow",
        homes: &["bin/", "tests/", "examples/"],
        instead: "an error of the crate's own",
    },
];

fn is_test(path: &str) -> bool {
    path.starts_with("tests/") || path.contains("/tests/") || path.ends_with("/tests.rs")
}

/// The part of a file before its unit tests.
fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text)
}

fn restricted_calls(file: &SourceFile) -> Vec<String> {
    if is_test(&file.path) || file.path.starts_with("examples/") {
        return Vec::new();
    }
    let mut violations = Vec::new();
    let code = without_tests(&file.text);
    for (number, line) in (1..).zip(code.lines()) {
        let line = line.split("//").next().unwrap_or(line);
        for border in &RESTRICTED_CALLS {
            let at_home = border.homes.iter().any(|home| file.path.starts_with(home));
            if line.contains(border.call) && !at_home {
                violations.push(format!(
                    "{}:{number}: {} belongs to {:?}; use {}",
                    file.path, border.call, border.homes, border.instead
                ));
            }
        }
        // Tests can pause tokio's clock, so it is allowed.
        let own_clock =
            line.contains("Instant::now") && !line.contains("tokio::time::Instant::now");
        if own_clock
            && code.contains("use std::time::")
            && imports_std_instant(code)
            && !file.path.starts_with("storage/env/src/real")
        {
            violations.push(format!("{}:{number}: Instant::now of std belongs to storage/env/src/real; use pyralog_env::Clock", file.path));
        }
    }
    violations
}

fn imports_std_instant(code: &str) -> bool {
    code.lines()
        .any(|line| line.trim_start().starts_with("use std::time::") && line.contains("Instant"))
}

fn module_docs(file: &SourceFile) -> Option<String> {
    let tells =
        file.text.lines().next().is_some_and(|line| line.starts_with("//! ") && line.len() > 12);
    (!tells).then(|| format!("{}: the file does not start with module docs (`//! …`)", file.path))
}

fn length(file: &SourceFile) -> Option<String> {
    let lines = file.text.lines().count();
    (lines > LINES_MAX).then(|| format!("{}: {lines} lines, more than {LINES_MAX}", file.path))
}

fn name(file: &SourceFile) -> Option<String> {
    let name = file.path.rsplit('/').next().unwrap_or_default();
    VAGUE_FILE_NAMES
        .contains(&name)
        .then(|| format!("{}: a vague file name; name it after its content", file.path))
}

fn marks(file: &SourceFile, marks: &[(&str, &str)], what: &str) -> Vec<String> {
    let marks: Vec<String> = marks.iter().map(|(a, b)| format!("{a}{b}")).collect();
    let found = |(number, line): (usize, &str)| {
        let mark = marks.iter().find(|mark| line.contains(mark.as_str()))?;
        Some(format!("{}:{number}: {mark} is {what}", file.path))
    };
    (1..).zip(file.text.lines()).filter_map(found).collect()
}

fn violations(files: &[SourceFile]) -> Vec<String> {
    let each = files.iter().flat_map(|file| {
        let single = [module_docs(file), length(file), name(file)].into_iter().flatten();
        let unfinished = marks(file, &UNFINISHED, "unfinished work");
        single
            .chain(restricted_calls(file))
            .chain(unfinished)
            .chain(marks(file, &IGNORED_WITHOUT_REASON, "without a reason"))
            .chain(machine_paths(file))
            .collect::<Vec<_>>()
    });
    each.collect()
}

fn machine_paths(file: &SourceFile) -> Vec<String> {
    marks(file, &MACHINE_PATHS, "a path of one machine")
}

#[test]
fn source_files_follow_the_rules() {
    assert_no_violations(violations(&files(".rs")));
}

#[test]
fn documents_contain_no_machine_paths() {
    let mut all = files(".toml");
    all.extend([".sh", ".py", ".md"].iter().flat_map(|ending| files_or_none(ending)));
    for name in super::tree::ROOT_TEXTS {
        if let Ok(text) = fs::read_to_string(repository().join(name)) {
            all.push(SourceFile::new(name, &text));
        }
    }
    assert_no_violations(all.iter().flat_map(machine_paths).collect());
}

fn files_or_none(ending: &str) -> Vec<SourceFile> {
    let mut found = Vec::new();
    for folder in super::tree::CODE_FOLDERS.iter().chain(&["docs", ".ci"]) {
        let folder = repository().join(folder);
        if folder.is_dir() {
            super::collect(&folder, ending, &mut found);
        }
    }
    found
}

#[test]
fn clippy_forbids_the_same_calls() {
    let text = fs::read_to_string(repository().join("clippy.toml")).unwrap();
    let table: toml::Table = text.parse().unwrap();
    let listed: Vec<toml::Value> = ["disallowed-methods", "disallowed-macros"]
        .iter()
        .flat_map(|key| table[*key].as_array().cloned().unwrap_or_default())
        .collect();
    let wanted = [
        "std::time::Instant::now",
        "std::time::SystemTime::now",
        "std::thread::spawn",
        "std::thread::Builder::spawn",
        "rand::rng",
        "std::println",
        "std::eprintln",
        "std::print",
    ];
    for path in wanted {
        let entry = listed.iter().find(|entry| entry["path"].as_str() == Some(path));
        let entry = entry.unwrap_or_else(|| panic!("clippy.toml does not forbid {path}"));
        let reason = entry["reason"].as_str().unwrap_or_default();
        assert!(reason.contains(": "), "{path}: a reason and what to use instead, not {reason:?}");
    }
    let workspace = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    assert!(
        workspace.contains("disallowed_methods = \"deny\"")
            && workspace.contains("disallowed_macros = \"deny\"")
    );
}

#[test]
fn planted_source_violations_are_found() {
    #[track_caller]
    fn check(path: &str, text: &str, about: &str) {
        assert_violation(&violations(&[SourceFile::new(path, text)]), about);
    }
    let module_docs = "//! The docs of this module.\n";
    check("storage/log/src/a.rs", "use std::io;\n", "does not start with module docs");
    check("storage/log/src/a.rs", &format!("{module_docs}{}", "\n".repeat(701)), "702 lines");
    check("storage/log/src/utils.rs", module_docs, "a vague file name");
    check("storage/log/src/wal/mod.rs", module_docs, "a vague file name");
    for (a, b) in UNFINISHED.into_iter().chain(IGNORED_WITHOUT_REASON) {
        check("storage/log/src/a.rs", &format!("{module_docs}{a}{b}"), "a.rs:2: ");
    }
    for (a, b) in MACHINE_PATHS {
        check(
            "storage/log/src/a.rs",
            &format!("{module_docs}// see {a}{b}x"),
            "a path of one machine",
        );
    }
    let calls = [
        "let now = SystemTime::now();",
        "let now = std::time::Instant::now();",
        "std::thread::spawn(move || {});",
        "std::thread::Builder::new();",
        "println!(\"{x}\");",
        "eprintln!(\"{x}\");",
        "use ractor::Actor;",
        "use anyhow::Result;",
    ];
    for call in calls {
        check("storage/log/src/a.rs", &format!("{module_docs}{call}\n"), "a.rs:2: ");
    }
    check(
        "actors/kafka/src/a.rs",
        &format!("{module_docs}use std::time::Instant;\nlet now = Instant::now();"),
        "a.rs:3: Instant::now",
    );
}

#[test]
fn allowed_calls_are_accepted() {
    #[track_caller]
    fn check(path: &str, text: &str) {
        assert_no_violations(violations(&[SourceFile::new(
            path,
            &format!("//! The docs of this module.\n{text}\n"),
        )]));
    }
    check("storage/env/src/real/clock.rs", "use std::time::Instant;\nlet now = Instant::now();");
    check("actors/disk/src/thread.rs", "std::thread::Builder::new();");
    check("tests/tests/a.rs", "#[ignore = \"needs root\"]");
    check("actors/kafka/src/a.rs", "use tokio::time::Instant;\nlet now = Instant::now();");
    check("actors/kafka/src/a.rs", "// println!(\"in a comment\")");
    check("actors/kafka/src/a.rs", "#[cfg(test)]\nmod tests {\n    println!();\n}");
    check("bin/pyralog/src/a.rs", "use anyhow::Result;\nprintln!();");
}
