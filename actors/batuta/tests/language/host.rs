//! The interface for hosts: slices, effects, declarations, bindings and the encoding.

use crate::world::{compile, source};
use pyralog_batuta::{
    ActorOutcome, ActorTarget, FaultKind, LogRecord, Machine, MachineLimits, Program,
    ProgramEffect, RunResult, SqlFunctionType, Value, is_complete, required_files,
};

pub const FIXTURE: &[u8] = include_bytes!("../../fixtures/v1.value");
pub const FIXTURE_PROGRAM: &str = "
    (defn named []) (defactor worker [] (receive _ -> 1))
    (def all [nil false true -3 300 18446744073709551616 -1/3 1.5 \"é\" (bytes [255]) :k 's '(1) {1 2} #{1} named inc update worker #\"a+\"])";

fn run(program: &Program, function: &Value, arguments: Vec<Value>) -> RunResult {
    let mut machine = Machine::new(MachineLimits::default());
    machine.start(function.clone(), arguments);
    machine.run(program, u64::MAX)
}

#[track_caller]
fn value(program: &Program, function: &Value, arguments: Vec<Value>) -> Value {
    match run(program, function, arguments) {
        RunResult::Done(value) => value,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn first_effect(text: &str) -> ProgramEffect {
    let program = compile(text);
    match run(&program, &program.top_level()[0].function, Vec::new()) {
        RunResult::Effect(effect) => effect,
        other => panic!("{text}: {other:?}"),
    }
}

#[test]
fn programs_and_machines_can_move_between_threads() {
    fn shared<T: Send + Sync>() {}
    shared::<(Program, Machine, Value, ProgramEffect)>();
    let program = compile("(def base (range 100)) (defn sum [n] (reduce + (assoc base 0 n)))");
    std::thread::scope(|scope| {
        for n in 0..4 {
            let program = &program;
            scope.spawn(move || {
                assert_eq!(
                    value(program, &program.global("sum").unwrap(), vec![Value::Int(n)]),
                    Value::Int(4_950 + n)
                )
            });
        }
    });
}

#[test]
fn the_fixture_is_the_encoding_of_its_values() {
    let program = compile(FIXTURE_PROGRAM);
    let all = program.global("all").unwrap();
    let all = Value::vector(all.items().unwrap().cloned().chain([Value::actor("a/1")]));
    assert_eq!(Value::decode(FIXTURE, &program).unwrap().to_string(), all.to_string());
    assert_eq!(all.encode(&program).unwrap(), FIXTURE);
    let slow = format!("(?i){}", r"\pL".repeat(20));
    let slow = [&[1, 16, slow.len() as u8], slow.as_bytes()].concat();
    assert!(Value::decode(&slow, &program).unwrap_err().0.contains("too long to compile"));
    assert!(Value::decode(&[2, 0], &program).unwrap_err().0.contains("version 2"));
    assert!(Value::decode(FIXTURE, &Program::empty()).unwrap_err().0.contains("`named`"));
}

#[test]
fn the_length_of_a_keyword_shows_that_its_slash_is_no_namespace() {
    let program = compile("(defn names [all] (map name all))");
    let stored = b"\x01\x0c\x02\x09\x04km/h\x09\x84\x00km/h";
    let keywords = Value::decode(stored, &program).unwrap();
    assert_eq!(keywords.encode(&program).unwrap(), stored);
    let names = value(&program, &program.global("names").unwrap(), vec![keywords]);
    assert_eq!(names.to_string(), r#"["h" "km/h"]"#);
}

#[test]
fn named_functions_reach_the_next_version_and_others_are_refused() {
    let (old, new) =
        (compile("(defn f [] 1) (def g [(fn [] 2)])"), compile("(defn other [a]) (defn f [] 10)"));
    let function = old.global("f").unwrap();
    assert!(
        matches!(run(&new, &function, Vec::new()), RunResult::Fault(fault) if fault.message.contains("another program"))
    );
    let moved = Value::decode(&function.encode(&old).unwrap(), &new).unwrap();
    assert_eq!(value(&new, &moved, Vec::new()), Value::Int(10));
    assert!(old.global("g").unwrap().encode(&old).unwrap_err().0.contains("without a name"));
}

#[test]
fn only_effects_remain_for_the_top_level() {
    let program = compile(
        "(def rate 2) (def started (now)) (defn age [] (* rate started)) ; note\n(println  1)",
    );
    let steps: Vec<_> = program
        .top_level()
        .iter()
        .map(|step| (step.binds.as_deref(), step.form.as_str()))
        .collect();
    assert_eq!(steps, [(Some("started"), "(def started (now))"), (None, "(println 1)")]);
    let age = program.global("age").unwrap();
    assert!(
        matches!(run(&program, &age, Vec::new()), RunResult::Fault(fault) if fault.message.contains("no value yet"))
    );
    assert_eq!(
        [
            program.bind("rate", Value::Nil),
            program.bind("started", 4.into()),
            program.bind("started", 5.into())
        ],
        [false, true, false]
    );
    assert_eq!(value(&program, &age, Vec::new()), Value::Int(8));
    assert_eq!(program.bindings(), [("started".to_owned(), Value::Int(4))]);

    let fresh = program.without_bindings();
    assert!(fresh.bind("started", 1.into()));
    assert_eq!(value(&fresh, &age, Vec::new()), Value::Int(2));
    let extended = program
        .extend(&[source("input", "(def rate (+ rate 1))")], MachineLimits::default())
        .unwrap();
    assert_eq!(value(&extended, &age, Vec::new()), Value::Int(12));
}

#[test]
fn every_endless_program_yields_after_each_slice_and_ends_with_its_fuel() {
    let long_body = format!("(loop [a 0] {} (recur a))", "(+ a a) ".repeat(6_400));
    for (body, steps_per_turn) in [
        ("(loop [] (recur))", 1),
        ("(f)", 1),
        ("(loop [] (reduce + big) (recur))", 4),
        (&long_body, 201),
    ] {
        let program = compile(&format!("(def big (range 100000)) (defn f [] {body})"));
        let mut machine = Machine::new(MachineLimits { fuel: 50_000, ..MachineLimits::default() });
        machine.start(program.global("f").unwrap(), Vec::new());
        let mut used = 0;
        let fault = loop {
            match machine.run(&program, 1_000) {
                RunResult::OutOfFuel => {
                    assert!(machine.fuel_used() - used <= 1_000 + steps_per_turn, "{body}")
                }
                RunResult::Fault(fault) => break fault,
                other => panic!("{other:?}"),
            }
            used = machine.fuel_used();
        };
        assert_eq!((fault.kind, machine.fuel_used()), (FaultKind::Fuel, 50_000));
        assert_eq!(fault.place.unwrap().line, 1);
    }
}

#[test]
fn a_collection_with_one_owner_is_changed_in_place() {
    // Copying a shared collection costs fuel, so the fuel shows whether the last use was taken.
    let fuel = |body: &str| {
        let program = compile(&format!(
            "(defn add [v x] (conj v x)) (defn f [] (loop [i 0 v []] (if (< i 1000) {body} v)))"
        ));
        let mut machine = Machine::new(MachineLimits::default());
        machine.start(program.global("f").unwrap(), Vec::new());
        assert!(matches!(machine.run(&program, u64::MAX), RunResult::Done(_)));
        machine.fuel_used() / 1_000
    };
    assert_eq!(fuel("(recur (inc i) (conj v i))"), 2);
    assert_eq!(fuel("(recur (inc i) (if (< i 0) v (add v (count v))))"), 4);
    assert_eq!(fuel("(let [next (conj v i)] (count v) (recur (inc i) next))"), 11);
}

#[test]
fn a_host_can_fail_an_effect_and_cannot_break_the_machine() {
    let program = compile("(defn f []\n  (inc (now)))");
    let mut machine =
        Machine::new(MachineLimits { memory_bytes: 1_000, ..MachineLimits::default() });
    let mut after_effect = |answer: &dyn Fn(&mut Machine)| {
        machine.start(program.global("f").unwrap(), Vec::new());
        assert!(matches!(machine.run(&program, 100), RunResult::Effect(ProgramEffect::Now)));
        answer(&mut machine);
        let RunResult::Fault(fault) = machine.run(&program, 100) else { panic!("no fault") };
        (fault.kind, fault.place.unwrap().to_string())
    };
    let place = "main.ba:2:8".to_owned();
    assert_eq!(after_effect(&|machine| machine.fail("not here")), (FaultKind::Host, place.clone()));
    assert_eq!(after_effect(&|_| {}), (FaultKind::Host, place.clone()));
    assert_eq!(
        after_effect(&|machine| machine.resume("x".repeat(2_000).into())),
        (FaultKind::Memory, place)
    );
    assert!(
        matches!(machine.run(&program, 100), RunResult::Fault(fault) if fault.message.contains("not started"))
    );
}

#[test]
fn effects_carry_their_checked_arguments() {
    use ProgramEffect::*;
    let append =
        |key: Option<&str>, value: Option<&str>, headers: &[(&str, &str)], partition| Append {
            log: "log".to_owned(),
            partition,
            record: LogRecord {
                key: key.map(Vec::from),
                value: value.map(Vec::from),
                headers: headers
                    .iter()
                    .map(|(name, value)| ((*name).to_owned(), Some(Vec::from(*value))))
                    .collect(),
                timestamp: None,
            },
        };
    let query = |sql: &str, parameters: &[Value]| Query {
        sql: sql.to_owned(),
        parameters: parameters.to_vec(),
    };
    let function = Value::keyword("size");
    let cases = [
        ("(append :log \"text\")", append(None, Some("text"), &[], None)),
        (
            "(insert! \"log\" {:value 1 :unit :m})",
            append(None, Some(r#"{"unit":"m","value":1}"#), &[], None),
        ),
        (
            "(append :log {:key :k :value [1] :headers {:h 2} :partition 3})",
            append(Some("k"), Some("[1]"), &[("h", "2")], Some(3)),
        ),
        (
            "(append :log {:key 7 :value nil :partition 3 :offset 9})",
            append(Some("7"), None, &[], None),
        ),
        ("(get-record :log 7)", GetRecord { log: "log".to_owned(), key: b"7".to_vec() }),
        (
            "(read :log :limit 5 :from 2)",
            Read { log: "log".to_owned(), partition: 0, offset: 2, limit: 5 },
        ),
        ("(query \"SELECT $1\" :a)", query("SELECT $1", &["a".into()])),
        (
            "(defquery q [n] (from :t (where (= :a n)))) (execute q 1)",
            query("SELECT * FROM \"t\" WHERE (\"a\" = $1)", &[1.into()]),
        ),
        ("(profile [:select [1]])", query("EXPLAIN ANALYZE SELECT $1", &[1.into()])),
        ("(explain \"SELECT 1\")", query("EXPLAIN SELECT 1", &[])),
        ("(schema :t)", query("DESCRIBE \"t\"", &[])),
        ("(increment (pyralog/sparse-counter :c))", NextCounter("c".to_owned())),
        (
            "(call :a 1 :within 7)",
            Call { to: ActorTarget::Name("a".to_owned()), message: 1.into(), timeout_ms: 7 },
        ),
        (
            "(deploy-map \"w/*\" :size [1] :every 9)",
            DeployMap {
                pattern: "w/*".into(),
                function: function.clone(),
                items: Some(Value::vector([1.into()])),
                every_ms: Some(9),
            },
        ),
        (
            "(deploy-reduce \"w/*\" :size 0 :size)",
            DeployReduce {
                pattern: "w/*".into(),
                operator: function.clone(),
                start: 0.into(),
                function,
                every_ms: None,
            },
        ),
        ("@1", Deref(1.into())),
    ];
    for (text, expected) in cases {
        assert_eq!(first_effect(text), expected, "{text}");
    }
}

#[test]
fn declarations_describe_what_a_node_runs() {
    let program = compile(
        "(defactor tally [n step] :durable true
           (upgrade [old] [old 1])
           (receive :tick -> (recur (+ n step) step) :look -> n :close -> :stop :after (minutes 1) -> :stop))
         (deftrigger late :on :flights :state {} :on-fault :skip [state record] state)
         (defproc move [a b] 1)
         (defudf mark :: [String Int -> Bool] [a b] true)",
    );
    let declarations = program.declarations();
    let actor = declarations.actor("tally").unwrap();
    let outcome = |message: &str| {
        actor.outcome(value(
            &program,
            &actor.receive,
            vec![1.into(), 2.into(), Value::keyword(message)],
        ))
    };
    let expected = [
        ActorOutcome::State(vec![3.into(), 2.into()]),
        ActorOutcome::Unchanged,
        ActorOutcome::Stop,
        ActorOutcome::Unmatched,
    ];
    assert_eq!(["tick", "look", "close", "other"].map(outcome), expected);
    let (variables, upgrade) = actor.upgrade.as_ref().unwrap();
    assert_eq!(
        actor.state_from(value(&program, upgrade, vec![7.into()])),
        Ok(vec![7.into(), 1.into()])
    );
    assert_eq!((*variables, actor.durable, actor.after.as_ref().unwrap().0), (1, true, 60_000));

    let trigger = &declarations.triggers[0];
    assert_eq!(
        (trigger.log.as_str(), &trigger.state, trigger.skip_faults),
        ("flights", &Some(Value::map([])), true)
    );
    assert_eq!(declarations.procedures[0].parameters, 2);
    let function = &declarations.sql_functions[0];
    assert_eq!(
        (&function.parameters[..], function.result),
        (&[SqlFunctionType::String, SqlFunctionType::Int][..], SqlFunctionType::Bool)
    );
    assert!(program.top_level().is_empty());
}

#[test]
fn tools_learn_required_files_and_incomplete_forms() {
    assert_eq!(
        required_files("(require '[lib.a :as a] 'b '[str :as s] '..up '/etc/x)"),
        ["lib/a.ba", "b.ba"]
    );
    assert_eq!(["(a", "\"a)", "#| a", "'", "[(a)\n"].map(is_complete), [false; 5]);
    assert_eq!(["", "(a) ; (", "a)", "(a]", "\"(\""].map(is_complete), [true; 5]);
}

#[test]
fn a_byte_order_mark_and_carriage_returns_change_nothing() {
    let program = compile("\u{feff}; note\r\n(def text \"a\r\nb\")\r\n");
    assert_eq!(program.global("text"), Some("a\nb".into()));
    let diagnostics =
        Program::compile(&[source("a.ba", "\u{feff}\"é\" x\r\n y")], MachineLimits::default())
            .unwrap_err();
    let places: Vec<String> = diagnostics
        .iter()
        .map(|diagnostic| diagnostic.place.as_ref().unwrap().to_string())
        .collect();
    assert_eq!(places, ["a.ba:1:5", "a.ba:2:2"]);
}
