//! Rules for the repository: crate levels, restricted calls, module docs, file names.
//!
//! Each rule returns its violations. It runs on the repository and on planted violations, which it
//! must find.

mod manifests;
mod sources;
mod test_runner;
mod tiers;
mod tree;

use pyralog_tests::flights::repository;
use std::fs;
use std::path::Path;

/// A file with its path from the root of the repository.
pub struct SourceFile {
    pub path: String,
    pub text: String,
}

impl SourceFile {
    pub fn new(path: &str, text: &str) -> SourceFile {
        SourceFile { path: path.to_owned(), text: text.to_owned() }
    }
}

/// All files with this ending in the folders of the workspace.
pub fn files(ending: &str) -> Vec<SourceFile> {
    let mut found = Vec::new();
    for folder in tree::CODE_FOLDERS {
        collect(&repository().join(folder), ending, &mut found);
    }
    assert!(!found.is_empty());
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

fn collect(folder: &Path, ending: &str, found: &mut Vec<SourceFile>) {
    for entry in
        fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()))
    {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("node_modules") {
            collect(&path, ending, found);
        } else if path.to_string_lossy().ends_with(ending) {
            let text = fs::read_to_string(&path)
                .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            let path = path.strip_prefix(repository()).unwrap().to_string_lossy().into_owned();
            found.push(SourceFile { path, text });
        }
    }
}

/// Fails with all violations at once.
#[track_caller]
pub fn assert_no_violations(violations: Vec<String>) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

/// Checks that a rule finds a planted violation and names it.
#[track_caller]
pub fn assert_violation(violations: &[String], about: &str) {
    assert!(
        violations.iter().any(|violation| violation.contains(about)),
        "no complaint about {about}: {violations:?}"
    );
}
