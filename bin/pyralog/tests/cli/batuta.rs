//! `pyralog batuta run`, `test`, `check` and `repl`, which need no node.

use crate::process::{assert_fails, json, pyralog, run, run_ok};
use std::collections::BTreeMap;
use std::io::Write;
use std::process::Stdio;
use tempfile::TempDir;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples");

/// Writes a file and returns its path.
fn write(folder: &TempDir, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = folder.path().join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(&path, content).unwrap();
    path.to_str().unwrap().to_owned()
}

/// The exit code, the output and the errors of a command with this input.
fn with_input(arguments: &[&str], input: &[u8]) -> (Option<i32>, String, String) {
    let mut command = pyralog(arguments);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    (
        output.status.code(),
        String::from_utf8(output.stdout).unwrap(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

#[test]
fn the_example_computes_the_delays_of_a_month() {
    let flights = format!("{EXAMPLES}/data/flights-2013-01.csv.zst");
    let csv =
        String::from_utf8(zstd::decode_all(&*std::fs::read(&flights).unwrap()).unwrap()).unwrap();
    let mut delays = BTreeMap::<&str, Vec<Option<i64>>>::new();
    for line in csv.lines().skip(1) {
        let fields: Vec<&str> = line.split(',').collect();
        delays.entry(fields[12]).or_default().push(fields[5].parse().ok());
    }
    let printed = run_ok(&["batuta", "run", &format!("{EXAMPLES}/batuta/delays.ba"), &flights]);
    assert_eq!(printed.lines().count(), 1 + 3, "{printed}");
    for (line, (airport, all)) in printed.lines().skip(1).zip(delays) {
        let flown: Vec<i64> = all.iter().flatten().copied().collect();
        let mean = flown.iter().sum::<i64>() as f64 / flown.len() as f64;
        let expected = format!(
            "{airport} {} {} {mean:.1} {}",
            all.len(),
            all.len() - flown.len(),
            flown.iter().max().unwrap()
        );
        assert_eq!(line.split_whitespace().collect::<Vec<_>>().join(" "), expected);
    }
    assert!(
        run_ok(&["batuta", "test", &format!("{EXAMPLES}/batuta/delays.ba")])
            .contains("2 passed, 0 failed")
    );
}

#[test]
fn files_and_input_are_read_as_editors_write_them() {
    let folder = TempDir::new().unwrap();
    let text = "\u{feff}(require '[lib.text :as t])\r\n(loop [] (when-let [line (read-line)]\r\n  (println (t/framed line)) (recur)))\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let main = write(&folder, "main.ba", utf16);
    write(&folder, "lib/text.ba", "\u{feff}(defn framed [line] (str \"<\" line \">\"))");
    let (code, printed, _) =
        with_input(&["batuta", "run", &main], "\u{feff}Zoë\r\n\n\u{1b}[2J".as_bytes());
    assert_eq!((code, printed.as_str()), (Some(0), "<Zoë>\n<>\n<\\u{1b}[2J>\n"));

    let (code, _, errors) = with_input(&["batuta", "run", &main], b"a\nZo\xeb\n");
    assert!(code == Some(1) && errors.contains("line 2 of the input is not UTF-8"), "{errors}");
    assert_fails(&["batuta", "run", &main, "missing.csv"], 3, &["cannot read missing.csv"]);
    assert_fails(&["batuta", "run", "missing.ba"], 3, &["cannot read missing.ba"]);
    assert_fails(
        &["batuta", "run", &write(&folder, "large.ba", " ".repeat(3 << 20))],
        1,
        &["1 MiB of source"],
    );
    assert_eq!(run_ok(&["batuta", "run", &write(&folder, "empty.ba", "")]), "");
}

#[test]
fn a_fault_is_drawn_with_its_source_and_its_calls() {
    let folder = TempDir::new().unwrap();
    let file = write(
        &folder,
        "sum.ba",
        "(defn add [total row]\n  (+ total (:delay row)))\n(reduce add 120 [{}])\n",
    );
    let expected = "\
error: + needs numbers, not 120 and nil
 --> sum.ba:2:3
  |
2 |   (+ total (:delay row)))
  |   ^^^^^^^^^^^^^^^^^^^^^^ in add
  |
  = note: called in the top level at sum.ba:3:1
  = help: a missing key gives nil; `(get row :key 0)` has a default
";
    assert_fails(&["batuta", "run", &file], 1, &[expected]);
    let endless = write(&folder, "endless.ba", "(loop [] (recur))");
    assert_fails(
        &["batuta", "run", &endless, "--fuel", "5000"],
        1,
        &["out of fuel after 5000 steps"],
    );
    let large = write(&folder, "large.ba", "(range 1000000)");
    assert_fails(&["batuta", "run", &large, "--memory", "2MiB"], 1, &["the limit is 2 MiB"]);
}

#[test]
fn check_reports_all_errors_and_runs_no_effect() {
    let folder = TempDir::new().unwrap();
    let good = write(&folder, "good.ba", "(println \"effect\")");
    assert_eq!(run_ok(&["batuta", "check", &good]), format!("{good} has no errors\n"));
    let bad = write(&folder, "bad.ba", "(prinln 1)\n(first)\n");
    assert_fails(
        &["batuta", "check", &bad],
        1,
        &["did you mean `println`?", "bad.ba:2:1", "^^^^^^^"],
    );
    let output = run(&["batuta", "check", &bad, "-o", "json"]);
    let document = json(&String::from_utf8(output.stdout).unwrap());
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(document["diagnostics"][0]["place"]["column"], 2);
    assert_eq!(document["diagnostics"][1]["message"], "first takes 1 argument, not 0");
}

#[test]
fn tests_start_afresh_and_need_no_real_time() {
    let folder = TempDir::new().unwrap();
    let root = folder.path().to_str().unwrap();
    assert_fails(&["batuta", "test", root], 3, &["no tests were found"]);
    write(
        &folder,
        "tally.ba",
        "(defactor tally [n] (receive :next -> (do (reply n) (recur (inc n)))))\n(deftest own (assert true))",
    );
    write(
        &folder,
        "tests/tally.ba",
        "(require '[tally :as t])\n(def one (spawn t/tally 0))
        (deftest first-run (sleep (days 1)) (assert= 0 (call one :next)))
        (deftest second-run (assert= 0 (call one :next)))
        (deftest wrong (println \"before\") (assert= 1 (call one :next)))",
    );
    let output = run(&["batuta", "test", root]);
    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(
        printed.contains("wrong\nbefore\nfault: assertion failed: expected 1, but got 0"),
        "{printed}"
    );
    assert!(printed.ends_with("3 passed, 1 failed\n"), "{printed}");
    let document =
        json(&String::from_utf8(run(&["batuta", "test", root, "-o", "json"]).stdout).unwrap());
    assert_eq!(document["tests"][3]["fault"]["place"]["line"], 5);
}

#[test]
fn the_prompt_keeps_definitions_and_actors_after_errors() {
    let input = "\
(defactor tally [n]
  (receive :next -> (do (reply n) (recur (+ n 1)))))
(def t (spawn tally 5))
(call t :next)
(oops)
(defactor tally [n] (receive :next -> (reply (* n 100))))
(call t :next)
(doc inc)
(+ 1";
    let (code, printed, errors) = with_input(&["batuta", "repl"], input.as_bytes());
    assert_eq!(printed, "5\n600\n(inc number)\nThe number plus 1.\nnil\n");
    assert_eq!(code, Some(1));
    for part in ["'oops' is not defined", "`(` is not closed", "2 inputs failed"] {
        assert!(errors.contains(part), "{errors}");
    }
}

#[test]
fn check_draws_warnings_and_succeeds() {
    let folder = tempfile::tempdir().unwrap();
    let file = write(
        &folder,
        "copy.ba",
        "; copies\r(deftrigger copy :on :in [r]\r  (append-record :in r))\r",
    );
    let (code, out, errors) = with_input(&["batuta", "check", &file], b"");
    assert!(code == Some(0) && out.ends_with("has no errors, and 1 warning\n"), "{out}");
    assert!(
        errors.starts_with("warning: the trigger appends to its own input")
            && errors.contains("3 |   (append-record :in r))"),
        "{errors}"
    );
    let checked = json(&run_ok(&["batuta", "check", &file, "-o", "json"]));
    assert_eq!(
        (&checked["warnings"][0]["place"]["line"], checked["diagnostics"].to_string()),
        (&3.into(), "[]".to_owned())
    );
}

#[test]
fn a_trigger_that_appends_is_tested_without_a_node() {
    let folder = tempfile::tempdir().unwrap();
    let text = "(deftrigger copy :on :in [r] (append-record :out r))\n\
                (deftest first (copy {:value 1}) (assert= [\"1\"] (map :value (read :out))))\n\
                (deftest second (assert= [] (read :out)))";
    assert!(run_ok(&["batuta", "test", &write(&folder, "copy.ba", text)]).contains("2 passed"));
}

#[test]
fn source_and_input_may_end_their_lines_with_a_carriage_return() {
    let folder = tempfile::tempdir().unwrap();
    let file =
        write(&folder, "lines.ba", "; reads lines\r(prn (read-line) (read-line) (read-line))\r");
    assert_eq!(with_input(&["batuta", "run", &file], b"a\rb\r").1, "\"a\" \"b\" nil\n");
}
