//! Imports of surveys, whose columns are named by their questions.

use pyralog_simulated::*;
use pyralog_tests::binary::FinishedCommand;

fn question(number: usize, bytes: usize) -> String {
    format!("q{number} {}", "how satisfied are you? ".repeat(20))[..bytes - 1].to_owned() + "?"
}

/// Imports one row into the new log `survey`. The answer to each question is its number.
fn import(cluster: &Cluster, columns: usize, name_bytes: usize) -> FinishedCommand {
    let (names, answers): (Vec<_>, Vec<_>) =
        (0..columns).map(|number| (question(number, name_bytes), number.to_string())).unzip();
    let file = new_folder("import").join("survey.csv");
    std::fs::write(&file, format!("{}\n{}\n", names.join(","), answers.join(","))).unwrap();
    let file = file.to_str().unwrap();
    cluster.try_run(&["produce", "survey", "--csv", file, "--create", "--infer-schema"])
}

#[track_caller]
fn assert_imported(cluster: &Cluster, columns: usize, name_bytes: usize) {
    let ended = import(cluster, columns, name_bytes);
    assert_eq!(ended.code, 0, "{:?}", ended.stderr.lines().last());
    assert_last_answer(cluster, columns, name_bytes);
}

#[track_caller]
fn assert_last_answer(cluster: &Cluster, columns: usize, name_bytes: usize) {
    let query = format!("SELECT \"{}\" FROM survey", question(columns - 1, name_bytes));
    assert_eq!(cluster.sql(&query), [(columns - 1).to_string()]);
}

#[test]
fn a_survey_with_600_questions_is_imported_and_outlasts_a_kill() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        assert_imported(&cluster, 600, 130);
        cluster.kill("pyramid-1");
        cluster.start("pyramid-1");
        assert_last_answer(&cluster, 600, 130);
        cluster.run(&["log", "create", "later"]);
    });
}

#[test]
fn the_widest_survey_reaches_a_pyramid_that_joins_later() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        assert_imported(&cluster, 1_000, 245);
        let schema = cluster.log("survey").describe()["schema"].clone();
        assert!(schema.to_string().len() > 245_000);
        let later = cluster.add_pyramid();
        let described = cluster.request_at(&later, "GET", "/v1/logs/survey", Default::default());
        assert!(described.ok()["schema"] == schema);
    });
}

#[test]
fn a_survey_is_refused_until_all_nodes_support_long_commands() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).set("feature_level_max", 7).start();
        cluster.run(&["log", "create", "earlier"]);
        let ended = import(&cluster, 600, 130);
        let error = ended.stderr.lines().last().unwrap();
        assert_eq!(ended.code, 1, "{error}");
        assert!(error.contains("more than 64 KiB needs a higher feature level"), "{error}");
        assert!(error.contains("'pyramid-1' does not support feature level 8; upgrade"), "{error}");
        cluster.run(&["log", "create", "later"]);

        cluster.set("feature_level_max", 8);
        cluster.restart();
        assert_eq!(cluster.get("/v1/status")["feature_level"], 7);
        assert_imported(&cluster, 600, 130);
        assert_eq!(cluster.get("/v1/status")["feature_level"], 8);
    });
}

#[test]
fn a_survey_beyond_the_limits_is_refused_with_the_next_step() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        for (columns, name_bytes, cause) in [
            (3, 256, "must have 1 to 255 bytes"),
            (1_001, 20, "1 to 1000 columns"),
            (1_000, 255, "the limit is 260000"),
        ] {
            let FinishedCommand { code, stderr, .. } = import(&cluster, columns, name_bytes);
            assert_eq!(code, 2, "{stderr}");
            assert!(stderr.contains(cause) && stderr.contains("--schema"), "{stderr}");
        }
        assert!(cluster.refused(&["log", "describe", "survey"]).contains("log-not-found"));
    });
}
