//! Gives damaged and extreme input to the reader, the compiler, the machine and the decoder.
//! Nothing may panic or overflow the stack, and every result must be within the limits.

use crate::conformance::cases;
use crate::world::{Dice, SimulatedWorld, compile, evaluate, on_small_stack, rounds, run, source};
use pyralog_batuta::{Machine, MachineLimits, Program, RunResult, Value, is_complete};
use std::panic::{AssertUnwindSafe, catch_unwind};

const SMALL: MachineLimits = MachineLimits { fuel: 50_000, memory_bytes: 1 << 20, call_depth: 200 };

fn run_small(text: &str) {
    let outcome = catch_unwind(|| {
        let mut world = SimulatedWorld::default();
        world.turns_max = Some(50);
        is_complete(text);
        let sources = [source("main.ba", text)];
        for diagnostic in Program::compile(&sources, SMALL).err().unwrap_or_default() {
            let place = diagnostic.place.unwrap();
            assert!(text.get(place.start..place.end).is_some());
        }
        if let Ok(value) = run(&sources, SMALL, world).0 {
            assert!(value.size_bytes() <= SMALL.memory_bytes);
        }
    });
    assert!(outcome.is_ok(), "{text}");
}

/// Splits after brackets and spaces, so that most changes leave a program that can be read.
fn pieces(text: &str) -> Vec<&str> {
    let is_border = |character: char| " \n()[]{}".contains(character);
    let split = |piece: &'_ str| piece.len() - usize::from(piece.ends_with(is_border));
    text.split_inclusive(is_border)
        .flat_map(|piece| <[&str; 2]>::from(piece.split_at(split(piece))))
        .filter(|piece| !piece.is_empty())
        .collect()
}

#[test]
fn changed_cases_end_without_a_panic() {
    on_small_stack(|| {
        let texts: Vec<String> = cases().iter().map(|case| case.sources[0].text.clone()).collect();
        let programs: Vec<Vec<&str>> = texts.iter().map(|text| pieces(text)).collect();
        let is_word = |piece: &&str| !" \n()[]{}".contains(*piece);
        let all = programs.concat();
        let words: Vec<&str> = all.iter().copied().filter(is_word).collect();
        for seed in 0..u64::from(rounds(8_000)) {
            let dice = &mut Dice(seed << 32);
            let mut program = dice.pick(&programs).clone();
            for _ in 0..1 + dice.below(3) {
                let at = dice.below(program.len());
                match dice.below(10) {
                    0 => program[at] = *dice.pick(&all),
                    1 => program.insert(
                        at,
                        *dice.pick(&["'", "`", "~", "~@", "#_", "#", "\"", "\\", "é", "\r\n", "&"]),
                    ),
                    2 => _ = program.splice(at..at, dice.pick(&texts).split_inclusive(' ')),
                    3 if is_word(&program[at]) => program[at] = "",
                    _ if is_word(&program[at]) => program[at] = *dice.pick(&words),
                    _ => _ = program.splice(at..at, [" ", *dice.pick(&words), " "]),
                }
            }
            run_small(&program.concat());
        }
    });
}

#[test]
fn every_function_takes_extreme_arguments() {
    on_small_stack(|| {
        let names = Program::empty().visible_names();
        let is_function = |name: &&String| Program::compile(&[source("a.ba", name)], SMALL).is_ok();
        let functions = names.iter().filter(is_function).cloned().collect::<Vec<_>>().join(" ");
        let program = compile(&format!(
            "(defactor worker [n] (receive _ -> 1))
             (def functions [{functions}])
             (def samples [nil true 0 1 -1 2 33 1000000 9223372036854775807 -9223372036854775808 (math/pow 7 9000)
               -1/3 (math/pow 2/3 2000) 0.5 1e308 ##NaN ##-Inf \"\" \"é\" \"$1$0\" \"12\" (str/repeat \"aé \" 3000) (bytes [255 0])
               :a :on :within :every :value 'a () [] [1 2] [[1 2] [3]] (range 2000) {{}} {{:a 1}} {{:ok 1}} {{:value [1] :headers {{:a 1}}}}
               (zipmap (range 99) (range 99)) #{{1}} [:select :a :from :b] #\"\" #\"(a)|\\b\" inc vector (fn [& all] all) worker
               (reduce (fn [v _] [v]) 1 (range 510)) (reduce (fn [v _] [v v]) 1 (range 12))])"
        ));
        let list = |name: &str| -> Vec<Value> {
            program.global(name).unwrap().items().unwrap().cloned().collect()
        };
        let (samples, dice, mut machine) = (list("samples"), &mut Dice(0), Machine::new(SMALL));
        for function in list("functions") {
            for _ in 0..rounds(300) {
                let count = *dice.pick(&[0, 1, 1, 2, 2, 2, 2, 3, 3, 3, 4, 5]);
                let arguments: Vec<Value> =
                    (0..count).map(|_| dice.pick(&samples).clone()).collect();
                machine.start(function.clone(), arguments.clone());
                let result = catch_unwind(AssertUnwindSafe(|| {
                    loop {
                        match machine.run(&program, 10_000) {
                            RunResult::OutOfFuel => assert!(machine.fuel_used() <= SMALL.fuel),
                            RunResult::Effect(_) => machine.resume(dice.pick(&samples).clone()),
                            RunResult::Done(value) => {
                                return assert!(value.size_bytes() <= SMALL.memory_bytes);
                            }
                            RunResult::Fault(fault) => return assert!(fault.message.len() < 3_000),
                        }
                    }
                }));
                assert!(
                    result.is_ok(),
                    "{function} {:?}",
                    arguments.iter().map(|value| value.brief(40)).collect::<Vec<_>>()
                );
            }
        }
    });
}

#[test]
fn deep_and_long_sources_fit_into_a_small_stack() {
    on_small_stack(|| {
        let outcome = |text: String| {
            run(&[source("main.ba", &text)], MachineLimits::default(), SimulatedWorld::default()).0
        };
        let nested = |open: &str, close: &str, levels: usize| {
            format!("{}1{}", open.repeat(levels), close.repeat(levels))
        };
        let shapes = [
            ("(inc ", ")"),
            ("[", "]"),
            ("{(+) ", "}"),
            ("#{", "}"),
            ("'", ""),
            ("(fn [] ", ")"),
            ("(do ", ")"),
            ("(and 1 ", ")"),
            ("(match 1 a -> ", ")"),
        ];
        for (open, close) in shapes {
            assert!(outcome(nested(open, close, 509)).is_ok(), "{open}");
            assert!(
                outcome(nested(open, close, 50_000)).unwrap_err().contains("deeper than 512"),
                "{open}"
            );
        }
        assert!(outcome(format!("`{}", nested("(a ", ")", 509))).is_ok());
        assert!(
            outcome(format!("(let [{} {}] 1)", nested("[", "]", 509), nested("[", "]", 509)))
                .is_ok()
        );
        let long = [
            (format!("(-> 1 {})", "inc ".repeat(600)), "deeper than 512"),
            (format!("(or {})", "nil ".repeat(3_000)), "deeper than 2048"),
            (format!("(list {})", "(+) ".repeat(5_000)), "more than 4096 values"),
            (format!("(fn [a] {})", "(inc a) ".repeat(70_000)), "more than 65535 operations"),
            (
                format!("(fn [] {})", "(fn []) ".repeat(60_000)) + &"1 ".repeat(6_000),
                "more than 65535 functions",
            ),
            ("(".repeat(400) + &"\n(a ]".repeat(100_000), "is not closed"),
            ("(a\n".repeat(200), "is not closed"),
            ("a ".repeat(600_000), "a program may have 1048576"),
            ("9".repeat(500_000), "more than 65536 bits"),
        ];
        for (text, expected) in long {
            let message = outcome(text).unwrap_err();
            assert!(message.contains(expected) && message.lines().count() <= 40, "{message}");
        }
        assert_eq!(outcome(format!("(count [{}])", "1 ".repeat(400_000))), Ok(Value::Int(400_000)));
    });
}

#[test]
fn the_deepest_values_fit_into_a_small_stack() {
    on_small_stack(|| {
        let program = Program::empty();
        // Large collections have the longest chain of frames for each level.
        let levels = [
            "[v]",
            "(conj (range 3000) v)",
            "(assoc (range 3000) 1500 v)",
            "(assoc (zipmap (range 400) (range 400)) 200 v)",
            "#{v}",
            "(fn [] v)",
        ];
        for level in levels {
            let [value, twin] =
                [0, 1].map(|_| evaluate(&format!("(reduce (fn [v _] {level}) 1 (range 512))")));
            assert_eq!(value, twin);
            assert!(!value.to_string().is_empty());
            if !level.starts_with("(fn") {
                assert!(value.to_json().is_ok());
                assert_eq!(
                    Value::decode(&value.encode(&program).unwrap(), &program).unwrap(),
                    twin
                );
            }
        }
        let too_deep = [&[1][..], &[12, 1].repeat(100_000), &[0]].concat();
        assert!(Value::decode(&too_deep, &program).unwrap_err().0.contains("deeper than 512"));
    });
}

#[test]
fn damaged_encodings_are_refused_or_decoded() {
    let program = compile(crate::host::FIXTURE_PROGRAM);
    let valid = crate::host::FIXTURE;
    for length in 0..valid.len() {
        assert!(Value::decode(&valid[..length], &program).is_err());
    }
    let dice = &mut Dice(0);
    for _ in 0..rounds(3_000) {
        let mut bytes = valid.to_vec();
        for _ in 0..1 + dice.below(3) {
            let bound = *dice.pick(&[20, 256]);
            bytes[dice.below(valid.len())] = dice.below(bound) as u8;
        }
        if let Ok(value) = Value::decode(&bytes, &program) {
            assert_eq!(Value::decode(&value.encode(&program).unwrap(), &program), Ok(value));
        }
    }
}
