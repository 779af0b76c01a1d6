//! Crate levels: a crate depends only on crates of lower levels, and on ractor only from level 2
//! on. And no manifest switches tests off that exist.

use super::{SourceFile, assert_no_violations, assert_violation, files};
use std::collections::BTreeMap;
use toml::{Table, Value};

/// The only allowed dependency within a level.
const SIBLINGS_ALLOWED: [(&str, &str); 1] = [("pyralog-log", "pyralog-index")];
/// `supervisors/behaviour` is the lowest crate with actors.
const ACTORS_FROM_LEVEL: i64 = 2;
const DEPENDENCIES: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];
/// The languages of code blocks that rustdoc does not run.
const NOT_RUST: [&str; 5] = ["text", "sh", "toml", "json", "sql"];
/// The beginnings of the attributes that make a function a test.
const TEST_ATTRIBUTES: [&str; 3] = ["#[test]", "#[tokio::test", "#[pyralog_scheduler::test"];

struct Manifest {
    path: String,
    name: String,
    level: Option<i64>,
    /// The names of all dependencies.
    dependencies: Vec<String>,
}

fn parse(file: &SourceFile) -> Manifest {
    let table: Table = file.text.parse().unwrap_or_else(|error| panic!("{}: {error}", file.path));
    let package = &table["package"];
    let level = package
        .get("metadata")
        .and_then(|metadata| metadata.get("pyralog")?.get("level")?.as_integer());
    let named =
        |section: &&str| table.get(*section).and_then(Value::as_table).cloned().unwrap_or_default();
    let dependencies =
        DEPENDENCIES.iter().flat_map(|section| named(section).into_iter().map(|(key, _)| key));
    Manifest {
        path: file.path.clone(),
        name: package["name"].as_str().unwrap_or_default().to_owned(),
        level,
        dependencies: dependencies.collect(),
    }
}

fn violations(files: &[SourceFile]) -> Vec<String> {
    let manifests: Vec<Manifest> = files.iter().map(parse).collect();
    let levels: BTreeMap<&str, i64> = manifests
        .iter()
        .filter_map(|manifest| Some((manifest.name.as_str(), manifest.level?)))
        .collect();
    let mut violations = Vec::new();
    for manifest in &manifests {
        let (path, name) = (&manifest.path, manifest.name.as_str());
        let expected = expected_name(path);
        if name != expected {
            violations.push(format!("{path}: the package is named {name} instead of {expected}"));
        }
        let Some(level) = manifest.level else {
            violations.push(format!("{path}: no level in [package.metadata.pyralog]"));
            continue;
        };
        for dependency in &manifest.dependencies {
            let sibling = SIBLINGS_ALLOWED.contains(&(name, dependency));
            match levels.get(dependency.as_str()) {
                Some(below) if *below >= level && !sibling => {
                    violations
                        .push(format!("{path}: level {level} names {dependency} on level {below}"));
                }
                None if dependency.starts_with("pyralog") => {
                    violations.push(format!("{path}: {dependency} has no level"));
                }
                None if dependency.starts_with("ractor")
                    && (level < ACTORS_FROM_LEVEL || path.starts_with("storage/")) =>
                {
                    violations
                        .push(format!("{path}: {dependency} below level {ACTORS_FROM_LEVEL}"));
                }
                _ => {}
            }
        }
    }
    violations
}

/// The package in `storage/log/Cargo.toml` must be `pyralog-log`.
fn expected_name(path: &str) -> String {
    let folder = path.trim_end_matches("/Cargo.toml");
    match folder.rsplit('/').next() {
        Some("pyralog") => "pyralog".to_owned(),
        Some(last) => format!("pyralog-{last}"),
        None => String::new(),
    }
}

#[test]
fn crates_depend_only_on_lower_levels() {
    assert_no_violations(violations(&files("Cargo.toml")));
}

#[test]
fn planted_manifest_violations_are_found() {
    let manifest = |path: &str, name: &str, level: &str, rest: &str| {
        SourceFile::new(
            path,
            &format!("[package]\nname = \"{name}\"\n[package.metadata.pyralog]\n{level}\n{rest}"),
        )
    };
    let planted = [
        manifest(
            "storage/model/Cargo.toml",
            "pyralog-model",
            "level = 0",
            "[dependencies]\npyralog-log.workspace = true",
        ),
        manifest(
            "storage/log/Cargo.toml",
            "pyralog-log",
            "level = 1",
            "[dev-dependencies]\npyralog-meta.workspace = true",
        ),
        manifest(
            "storage/meta/Cargo.toml",
            "pyralog-meta",
            "level = 1",
            "[dependencies]\nractor = \"0\"",
        ),
        manifest("storage/counter/Cargo.toml", "pyralog-clock", "level = 1", ""),
        manifest("storage/index/Cargo.toml", "pyralog-index", "", ""),
        manifest(
            "storage/tier/Cargo.toml",
            "pyralog-tier",
            "level = 1",
            "[build-dependencies]\npyralog-nobody = \"1\"",
        ),
    ];
    let violations = violations(&planted);
    assert_violation(&violations, "level 0 names pyralog-log on level 1");
    assert_violation(&violations, "level 1 names pyralog-meta on level 1");
    assert_violation(&violations, "storage/meta/Cargo.toml: ractor below level 2");
    assert_violation(&violations, "the package is named pyralog-clock instead of pyralog-counter");
    assert_violation(&violations, "storage/index/Cargo.toml: no level");
    assert_violation(&violations, "pyralog-nobody has no level");
    assert_eq!(violations.len(), 6, "{violations:?}");
}

#[test]
fn the_log_may_depend_on_the_index() {
    let manifest = |name: &str, rest: &str| {
        let text = format!(
            "[package]\nname = \"pyralog-{name}\"\n[package.metadata.pyralog]\nlevel = 1\n{rest}"
        );
        SourceFile::new(&format!("storage/{name}/Cargo.toml"), &text)
    };
    let allowed = [manifest("log", "[dependencies]\npyralog-index = {}"), manifest("index", "")];
    assert_no_violations(violations(&allowed));
}

/// Files with tests that the manifest of their library has switched off.
fn tests_that_never_run(manifest: &SourceFile, sources: &[SourceFile]) -> Vec<String> {
    let table: Table = manifest.text.parse().unwrap();
    let is_off = |key| table.get("lib").and_then(|lib| lib.get(key)?.as_bool()) == Some(false);
    let folder = manifest.path.replace("Cargo.toml", "src/");
    let mut violations = Vec::new();
    for SourceFile { path, text } in sources.iter().filter(|it| it.path.starts_with(&folder)) {
        let fences = text.lines().filter_map(|line| {
            line.trim().strip_prefix("//")?.strip_prefix(['/', '!'])?.trim().strip_prefix("```")
        });
        let has_example = fences.step_by(2).any(|language| !NOT_RUST.contains(&language));
        let has_test = TEST_ATTRIBUTES.iter().any(|attribute| text.contains(attribute));
        for (key, is_needed) in [("test", has_test), ("doctest", has_example)] {
            if is_needed && is_off(key) {
                violations.push(format!("{path}: remove `{key} = false` from {}", manifest.path));
            }
        }
    }
    violations
}

#[test]
fn no_manifest_switches_existing_tests_off() {
    let sources = files(".rs");
    let manifests = files("Cargo.toml");
    assert_no_violations(
        manifests.iter().flat_map(|it| tests_that_never_run(it, &sources)).collect(),
    );

    let manifest = SourceFile::new("a/Cargo.toml", "[lib]\ntest = false\ndoctest = false");
    let planted = [SourceFile::new("a/src/b.rs", "/// ```\n/// ```\n#[test]")];
    let violations = tests_that_never_run(&manifest, &planted);
    assert_violation(&violations, "`test = false`");
    assert_violation(&violations, "`doctest = false`");
    let planted = [SourceFile::new("a/src/b.rs", "#[pyralog_scheduler::test]")];
    assert_violation(&tests_that_never_run(&manifest, &planted), "`test = false`");
}
