//! Forms that compile with a warning, and their neighbours that compile without one.

use crate::world::source;
use pyralog_batuta::{MachineLimits, Program};

#[track_caller]
fn check(text: &str, expect: &[&str]) {
    let program = Program::compile(&[source("main.ba", text)], MachineLimits::default()).unwrap();
    let warnings: Vec<String> = program.warnings().iter().map(ToString::to_string).collect();
    let has_words = warnings.iter().zip(expect).all(|(warning, words)| warning.contains(words));
    assert!(warnings.len() == expect.len() && has_words, "{text}: {warnings:?}");
}

#[test]
fn an_append_whose_meaning_is_not_evident_has_a_warning() {
    for (call, expect) in [
        ("(append :out x)", &["main.ba:1:13: the data decides"][..]),
        ("(insert! :out (assoc x :a 1))", &["the data decides"]),
        ("(append :out {x 1 :value 2})", &["the data decides"]),
        ("(append :out {:key 1 :value 2 :unit :m})", &["without a key, because of :unit"]),
        ("(append :out {:key 1 :value 2 :header {}})", &["no key :header"]),
        ("(append :out {:value 2 :timestamp x})", &[":timestamp is ignored"]),
        ("(append :out {:key 1 :value x})", &[]),
        ("(append :out (str x))", &[]),
        ("(append-record :out x)", &[]),
        ("(append-value :out {:key 1 :value 2 :unit :m})", &[]),
    ] {
        check(&format!("(defn f [x] {call})"), expect);
    }
}

#[test]
fn a_trigger_that_appends_to_its_own_input_has_a_warning() {
    check("(deftrigger t :on :in [r] (append-record \"in\" r))", &["its own input 'in'"]);
    check(
        "(defn f [] (append-value :in 1)) (deftrigger t :on :in [r] (append-record :out r))",
        &[],
    );
}

#[test]
fn a_call_of_a_procedure_without_a_commit_compiles_but_cannot_be_deployed() {
    for (caller, expect) in [
        ("(defn f [] (p 1))", &["main.ba:1:12: this call of a procedure is not atomic"][..]),
        ("(defn f [] (map p [1]))", &["not atomic"]),
        ("(defactor a [] (receive x -> (p x)))", &["not atomic"]),
        ("(p 1) (defproc q [] 1)", &["not atomic"]),
        ("(defn f [p] (p 1))", &[]),
        ("(defproc q [] (p 1))", &[]),
        ("(deftrigger t :on :in [r] (p r))", &[]),
        ("(defactor a [] :durable true (receive x -> (p x)))", &[]),
        ("(deftest t (p 1))", &[]),
    ] {
        let text = format!("{caller} (defproc p [x] (append-value :out x))");
        check(&text, expect);
        let program = Program::compile(&[source("main.ba", &text)], MachineLimits::default());
        assert_eq!(program.unwrap().check_deployable().is_ok(), expect.is_empty(), "{text}");
    }
}

#[test]
fn a_result_that_is_used_as_its_value_has_a_warning() {
    for (form, expect) in [
        ("(:a (json/read x))", &["has no key :a"][..]),
        ("(-> x json/read :a)", &["has no key :a"]),
        ("(let [d (json/read x)] (get-in d [:a :b]))", &["has no key :a"]),
        ("(let [{:keys [a]} (json/read x)] a)", &["has no key :a"]),
        ("(get (! (json/read x)) \"a\")", &["keywords, not strings"]),
        ("(or (parse-int x) 0)", &["true also if it is an error"]),
        ("(:ok (json/read x))", &[]),
        ("(let [d (json/read x) d (! d)] (:a d))", &[]),
        ("(do (let [x (json/read x)] x) (:a x))", &[]),
    ] {
        check(&format!("(defn f [x] {form})"), expect);
    }
}

#[test]
fn forms_of_clojure_with_another_meaning_have_a_warning() {
    check("(defn f [x] (match x [a b :as all] -> all))", &[":as matches only the keyword"]);
    check("(defn f [x] (match x {:a a :as all} -> all))", &[":as matches only the keyword"]);
    check("(defn f [^long x] x)", &["not a type hint"]);
    check("(defn f [{:user/keys [id]}] id)", &["an ordinary key"]);
    check("(defn f [x] (str/replace x #\"a\" #(str % %)))", &["fails with a function"]);
    assert_eq!(Program::empty().warnings(), []);
}

#[test]
fn lines_may_end_with_a_carriage_return_alone() {
    check("; a comment\r(defn f [x]\r  (append :out x))\r", &["main.ba:3:3"]);
    check("; a comment\r(defn f [x] (append :out x))\n", &["the data decides"]);
}
