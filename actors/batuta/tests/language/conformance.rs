//! Runs the cases in `cases/` and the examples of the documentation.
//!
//! A case is some forms, and ends with `; => VALUE` or `; => error PART OF THE MESSAGE`. Lines
//! `; prints LINE` after it are all that it prints. Each case is a program of its own. A line
//! `; file NAME` starts another file, and `; file main.ba` goes back.

use crate::world::{SimulatedWorld, run, source};
use pyralog_batuta::{MachineLimits, Program, ProgramSource};
use std::fs;
use std::path::Path;

pub struct Case {
    place: String,
    pub sources: Vec<ProgramSource>,
    expected: String,
    printed: Vec<String>,
}

fn parse<'a>(file: &str, lines: impl Iterator<Item = (usize, &'a str)>) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    let (mut sources, mut current) = (vec![source("main.ba", "")], 0);
    for (index, line) in lines {
        if let Some(printed) = line.strip_prefix("; prints ") {
            cases.last_mut().unwrap().printed.push(printed.to_owned());
        } else if let Some(name) = line.strip_prefix("; file ") {
            current = if name == "main.ba" { 0 } else { sources.len() };
            sources.extend((current > 0).then(|| source(name, "")));
        } else if let Some((code, expected)) = line.split_once("; => ") {
            sources[current].text.push_str(code.trim_end());
            let sources = std::mem::replace(&mut sources, vec![source("main.ba", "")]);
            let (place, expected) = (format!("{file}:{}", index + 1), expected.to_owned());
            cases.push(Case { place, sources, expected, printed: Vec::new() });
            current = 0;
        } else if !(sources[current].text.is_empty() && (line.is_empty() || line.starts_with(';')))
        {
            sources[current].text += &format!("{line}\n");
        }
    }
    assert_eq!(sources[0].text, "", "{file} has forms without an expected result");
    cases
}

pub fn cases() -> Vec<Case> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/language/cases");
    let mut paths: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let of_file = |path: &std::path::PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        parse(&name, fs::read_to_string(path).unwrap().lines().enumerate())
    };
    paths.iter().flat_map(of_file).collect()
}

fn mismatch(case: &Case) -> Option<String> {
    let (result, printed) = run(&case.sources, MachineLimits::default(), SimulatedWorld::default());
    let is_right = match (&result, case.expected.strip_prefix("error ")) {
        (Ok(value), None) => value.to_string() == case.expected,
        (Err(message), Some(part)) => message.contains(part),
        _ => false,
    };
    (!is_right || printed != case.printed).then(|| {
        format!(
            "{}: expected {} {:?}\n    but got {result:?} {printed:?}",
            case.place, case.expected, case.printed
        )
    })
}

#[track_caller]
fn check(cases: &[Case]) {
    let mismatches: Vec<String> = cases.iter().filter_map(mismatch).collect();
    assert!(
        mismatches.is_empty(),
        "{} of {}:\n{}",
        mismatches.len(),
        cases.len(),
        mismatches.join("\n")
    );
}

#[test]
fn every_case_has_its_result() {
    let cases = cases();
    assert!(cases.len() >= 500);
    check(&cases);
}

fn reference() -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/batuta.md")).unwrap()
}

#[test]
fn every_example_of_the_reference_has_its_result() {
    let text = reference();
    let mut is_code = false;
    let code = text.lines().enumerate().filter(|(_, line)| {
        let is_fence = line.starts_with("```");
        is_code = if is_fence { *line == "```clojure" } else { is_code };
        is_code && !is_fence
    });
    let cases = parse("docs/batuta.md", code);
    assert!(cases.len() >= 50);
    check(&cases);
}

#[test]
fn the_reference_names_every_function() {
    let text = reference().replace("\\|", "|");
    let words: Vec<&str> = text.split([' ', '\n', '`', '(', ')']).collect();
    let mut names = Program::empty().visible_names();
    names.retain(|name| !words.contains(&name.as_str()));
    assert_eq!(names, [""; 0]);
}

#[test]
fn planted_mismatches_are_found() {
    let wrong = "1 ; => 2\n1 ; => error 1\n(/ 1 0) ; => error zeros\n(println 1) ; => nil\n1 ; => 1\n; prints 1";
    let cases = parse("planted", wrong.lines().enumerate());
    assert_eq!(cases.iter().filter_map(mismatch).count(), 5);
}
