//! A test without the attribute `ignore` needs only what the build needs.

use super::{SourceFile, assert_no_violations, assert_violation, files};

/// Texts that show an outside program, root, a namespace or a default port.
const OUTSIDE_NEEDS: [&str; 13] = [
    "Command::new(\"",
    "kcat::",
    "Volume::",
    "require_volumes",
    "Postgres::start",
    "Judge::start",
    "unshare()",
    "require_hosts",
    "python()",
    "bind(\"127.0.0.1:9092",
    "bind(\"127.0.0.1:8080",
    "bind(\"127.0.0.1:5433",
    "[\"dev\", \"--demo\"]",
];
/// make needs a shell, too.
const SHELL: &str = "Command::new(\"sh\")";

/// The functions of a file: the attributes before each one, its name and its text.
fn functions(text: &str) -> Vec<(&str, &str, &str)> {
    let starts = text.match_indices("fn ").map(|(at, _)| at);
    let function = |at: usize| {
        let line_start = text[..at].rfind('\n').map_or(0, |newline| newline + 1);
        let indent = text[line_start..].len() - text[line_start..].trim_start().len();
        let length = text[at..].find(&format!("\n{:indent$}}}", ""))?;
        let attributes = text[..line_start].rsplit("\n\n").next()?;
        Some((attributes, text[at + 3..].split(['(', '<']).next()?, &text[at..at + length]))
    };
    starts.filter_map(function).collect()
}

/// A test also has the needs of the functions of its own file that it calls.
fn violations(file: &SourceFile) -> Vec<String> {
    let text = file.text.replace(SHELL, "");
    let functions = functions(&text);
    let mut needs = Vec::from(OUTSIDE_NEEDS.map(str::to_owned));
    let need_of =
        |needs: &[String], body: &str| needs.iter().find(|need| body.contains(*need)).cloned();
    for _ in 0..3 {
        let callers = functions.iter().filter(|(_, _, body)| need_of(&needs, body).is_some());
        let calls = Vec::from_iter(callers.map(|(_, name, _)| format!(" {name}(")));
        needs.extend(calls);
    }
    let is_unmarked =
        |attributes: &str| attributes.contains("test]") && !attributes.contains("#[ignore");
    let unmarked = functions.iter().filter(|(attributes, ..)| is_unmarked(attributes));
    let violation = |(_, name, body): &(&str, &str, &str)| {
        let need = need_of(&needs, body)?;
        Some(format!("{}: {name} uses `{need}`; give it a tier with `ignore`", file.path))
    };
    unmarked.filter_map(violation).collect()
}

#[test]
fn tests_of_tier_1_use_nothing_outside() {
    // A simulated test has its own ports and volumes, and cannot reach an outside program.
    let is_checked = |file: &&SourceFile| {
        !file.path.starts_with("tests/simulated/") && !file.path.starts_with("tests/tests/house/")
    };
    assert_no_violations(files(".rs").iter().filter(is_checked).flat_map(violations).collect());
}

#[test]
fn planted_needs_are_found() {
    let text = "fn read() {\n    kcat::consume();\n}\n\n#[test]\nfn unmarked() {\n    read();\n}\n\n\
                #[test]\n#[ignore = \"needs kcat\"]\nfn marked() {\n    read();\n}\n";
    let violations = violations(&SourceFile::new("a.rs", text));
    assert_violation(&violations, "unmarked uses");
    assert_eq!(violations.len(), 1);
}
