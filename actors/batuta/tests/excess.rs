//! One program for each kind of excess. Each must end with a fault within its fuel, and the process
//! must never hold more than twice its memory limit.
//!
//! The allocator counts for the whole process, so this is a test program with one test.

use peak_alloc::PeakAlloc;
use pyralog_batuta::{
    FUEL_SLICE, FaultKind, Machine, MachineLimits, Program, ProgramSource, RunResult,
};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const LIMITS: MachineLimits =
    MachineLimits { fuel: 12_000_000, memory_bytes: 8 << 20, call_depth: 20_000 };

#[rustfmt::skip]
const PROGRAMS: [(FaultKind, &str); 42] = [
    (FaultKind::Fuel, "(loop [] (recur))"),
    (FaultKind::Fuel, "((fn f [] (f)))"),
    (FaultKind::Fuel, "(loop [] (now) (recur))"),
    (FaultKind::Fuel, "(let [twice #(reduce (fn [v _] [v v]) 0 (range 14)) a (twice) b (twice)] (loop [] (= a b) (recur)))"),
    (FaultKind::Fuel, "(let [v (range 100000)] (loop [] (sort v) (recur)))"),
    (FaultKind::Fuel, "(let [n (math/pow 3 20000)] (loop [] (* n n) (str n) (recur)))"),
    (FaultKind::Fuel, "(let [n (math/pow 2/3 2000)] (loop [] (+ n n) (recur)))"),
    (FaultKind::Fuel, "(re-seq #\".*[^A]|A\" (str/repeat \"A\" 1000000))"),
    (FaultKind::Fuel, "(let [text (str/repeat \"é\" 1000000)] (loop [] (last text) (recur)))"),
    (FaultKind::Depth, "((fn f [] (inc (f))))"),
    (FaultKind::Depth, "((fn f [_] (first (map f [1]))) 1)"),
    (FaultKind::Depth, "(loop [v nil] (recur [v]))"),
    (FaultKind::Depth, "(loop [v nil] (recur {v 1}))"),
    (FaultKind::Depth, "(loop [f inc] (recur (comp f inc)))"),
    (FaultKind::Memory, "(loop [text \"x\"] (recur (str text text)))"),
    (FaultKind::Memory, "(loop [v []] (recur (conj v 1)))"),
    (FaultKind::Memory, "(loop [v ()] (recur (cons [1 2 3 4 5] v)))"),
    (FaultKind::Memory, "(loop [v [1]] (recur (concat v v)))"),
    (FaultKind::Memory, "(loop [v 1] (recur [v v]))"),
    (FaultKind::Memory, "(loop [m {} i 0] (recur (assoc m i {:i i}) (inc i)))"),
    (FaultKind::Memory, "(loop [s #{} i 0] (recur (conj s i) (dec i)))"),
    (FaultKind::Memory, "(loop [v []] (recur (conj v (range 33))))"),
    (FaultKind::Memory, "(loop [v []] (recur (conj v (drop 31 (range 33)))))"),
    (FaultKind::Memory, "(let [all (range 290)] (loop [v []] (recur (conj v (drop 250 all)))))"),
    (FaultKind::Memory, "(let [m (zipmap (range 24) (range 24))] (loop [v []] (recur (conj v (apply dissoc m (range 23))))))"),
    (FaultKind::Memory, "(let [a (math/pow 2 60000) b (+ a (math/pow 2 16000))] (loop [v []] (recur (conj v (- b a)))))"),
    (FaultKind::Memory, "(loop [v []] (recur (conj v (fn [] (count v)) (/ 1 (inc (count v))))))"),
    (FaultKind::Memory, "(loop [n 3] (recur (* n n)))"),
    (FaultKind::Memory, "(loop [n 2/3] (recur (* n n)))"),
    (FaultKind::Memory, "((fn f [] (let [v (range 50000)] (conj (f) v))))"),
    (FaultKind::Memory, "((fn f [] (let [v (range 500000)] (conj (f) v))))"),
    (FaultKind::Memory, "((fn f [_] (map f (range 100000))) 1)"),
    (FaultKind::Memory, "(map (fn [_] (str/repeat \"x\" 100000)) (range 100000))"),
    (FaultKind::Memory, "(mapcat (fn [_] (range 1000)) (range 100000))"),
    (FaultKind::Memory, "(range 9223372036854775807)"),
    (FaultKind::Memory, "(vec (str/repeat \"x\" 3000000))"),
    (FaultKind::Memory, "(str/split (str/repeat \",\" 3000000) \",\")"),
    (FaultKind::Memory, "(let [text (str/repeat \"x\" 100000)] (str/replace text \"x\" text))"),
    (FaultKind::Memory, "(str/join (str/repeat \"x\" 100000) (range 100000))"),
    (FaultKind::Memory, "(pr-str (str/repeat \"\\u{1}\" 3000000))"),
    (FaultKind::Memory, "(partition 1000 1 (range 100000))"),
    (FaultKind::Error, "(! (json/read (str \"[\" (str/repeat \"[1],\" 700000) \"1]\")))"),
];

#[test]
fn every_excess_ends_within_the_limits() {
    let mut violations = Vec::new();
    for (expected, text) in PROGRAMS {
        let source = ProgramSource { name: "excess.ba".to_owned(), text: text.to_owned() };
        let program = Program::compile(&[source], LIMITS).unwrap();
        let mut machine = Machine::new(LIMITS);
        machine.start(program.top_level()[0].function.clone(), Vec::new());
        let before = ALLOCATOR.current_usage();
        ALLOCATOR.reset_peak_usage();
        let kind = loop {
            match machine.run(&program, FUEL_SLICE) {
                RunResult::OutOfFuel => assert!(machine.fuel_used() <= LIMITS.fuel, "{text}"),
                RunResult::Effect(_) => machine.resume(0.into()),
                RunResult::Fault(fault) => break Some(fault.kind),
                RunResult::Done(_) => break None,
            }
        };
        let (peak, kept) =
            (ALLOCATOR.peak_usage() - before, ALLOCATOR.current_usage().saturating_sub(before));
        if kind != Some(expected)
            || peak > 2 * LIMITS.memory_bytes
            || kept > LIMITS.memory_bytes / 8
        {
            violations
                .push(format!("{text}: {kind:?}, {peak} bytes at most, {kept} bytes afterwards"));
        }
    }

    // Each level of this macro keeps 1 MB while the next one is compiled.
    let text = "(defmacro grow [] `(do (grow) ~(str/repeat \"x\" 1000000))) (fn [] (grow))";
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    let source = ProgramSource { name: "excess.ba".to_owned(), text: text.to_owned() };
    assert!(Program::compile(&[source], LIMITS).unwrap_err()[0].message.contains("out of memory"));
    assert!(ALLOCATOR.peak_usage() - before <= 2 * LIMITS.memory_bytes);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
