//! Seeded expressions over the columns of `kinds`, which have all types and NULL.

use super::judge::Judge;
use pyralog_env::sim::SeededRandom;

/// The letter of a type, its leaves, and its operators. `$` and a letter stand for an expression of that type.
const GRAMMAR: [(char, &str, &str); 8] = [
    (
        'b',
        "b; true; NULL::boolean; i = 2; i = 7; i <> 0; i <> 2; s IN (1, 2); s NOT IN (0, NULL); t LIKE 'a%'",
        "$b AND $b; $b OR $b; NOT $b; $b IS NOT TRUE; $x = $x; $x < $x; $x >= $x; $x <> $x; $x IS NULL;
         $x IS DISTINCT FROM $x AND $b; $x BETWEEN $x AND $x; $x IN ($x, $x); $x NOT IN ($x, $x, $x, $x);
         $i <= $n; $i = $f; n = f; $d < $s; $t LIKE $t; ($x, $i) < ($x, $i); ($x, $i) IN (($x, $i), ($x, $i))",
    ),
    (
        'i',
        "s; i; l; 0; 2; -3; NULL::int",
        "$i + $i; $i - $i; $i * $i; $i / nullif($i, 0); $i % 3; -$i; abs($i); length($t); $d - $d; $b::int;
         round($n)::bigint; strpos($t, $t); extract(dow FROM $d)::int; extract(hour FROM $s)::int",
    ),
    (
        'n',
        "n; 1.5::numeric(4, 1); NULL::numeric(4, 1)",
        "$n + $n; $n - $i; $n * $n; -$n; abs($n); round($n, 1); ceil($n); floor($n); trunc($n, 1); $n % 2;
         $i::numeric(20, 2); $n::numeric(20, 1); f::numeric(9, 1)",
    ),
    (
        'f',
        "f; r::float8; 0.5::float8; NULL::float8",
        "$f + $f; $f - $i; $f * $f; $f / nullif($f, 0); -$f; abs($f); floor($f); ceil($f); sqrt(abs($f));
         $i::float8; $n::float8; sign($f); extract(epoch FROM $v)::float8",
    ),
    (
        't',
        "t; 'abc'::text; ''::text; 'b'::text; NULL::text",
        "$t || $t; upper($t); trim($t); left($t, i); right($t, s); substr($t, i, 2); replace($t, $t, $t);
         concat($t, $i); $i::text; $d::text; $b::text; lpad($t, 5, $t); split_part($t, 'b', 2);
         $t::varchar(2); to_char($s, 'YYYY-MM-DD HH24:MI:SS.US')",
    ),
    ('d', "d; DATE '2024-01-31'; NULL::date", "$d + i; $d - 1; $s::date; date($s)"),
    (
        's',
        "ts; tz; TIMESTAMP '2024-01-31 00:00'; NULL::timestamp",
        "$s + $v; $s - $v; $d::timestamp; date_trunc('month', $s); date_trunc('week', $s); date_trunc('second', $s)",
    ),
    (
        'v',
        "INTERVAL '1 day'; INTERVAL '25 hours'; INTERVAL '1 month'; ts - tz; NULL::interval",
        "$s - $s; $v + INTERVAL '1 hour'; -$v; $v * 2; $v / 4; age($s, $s)",
    ),
];
/// For each type. `$y` has the type of the result, and all `$x` of an operator have one random type.
const CHOICES: &str = "coalesce($y, $y); nullif($y, $y); greatest($y, $y); least($y, $y);
    CASE WHEN $b THEN $y ELSE $y END; CASE $x WHEN $x THEN $y END";

fn any_type(random: &mut SeededRandom) -> char {
    GRAMMAR[random.below(GRAMMAR.len() as u64) as usize].0
}

fn expression(kind: char, depth: u64, random: &mut SeededRandom) -> String {
    let (_, leaves, operators) = GRAMMAR.into_iter().find(|it| it.0 == kind).unwrap();
    let forms = match depth {
        0 => leaves,
        _ if random.chance(20) => CHOICES,
        _ => operators,
    };
    let forms: Vec<_> = forms.split(';').map(str::trim).collect();
    let form = forms[random.below(forms.len() as u64) as usize];
    let form =
        form.replace("$x", &format!("${}", any_type(random))).replace("$y", &format!("${kind}"));
    let mut parts = form.split('$');
    let mut text = parts.next().unwrap().to_owned();
    for part in parts {
        text += &expression(part.chars().next().unwrap(), random.below(depth), random);
        text += &part[1..];
    }
    if text.chars().all(char::is_alphanumeric) { text } else { format!("({text})") }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_generated_expression_differs_silently() {
    Judge::start().compare_generated(
        pyralog_effort::seeds(600, 3_000, 100_000),
        85,
        |seed, random| match seed % 4 {
            0 => format!("SELECT id FROM kinds WHERE {}", expression('b', 3, random)),
            1 => format!("SELECT id, {} FROM kinds", expression('b', 3, random)),
            _ => format!("SELECT id, {} FROM kinds", expression(any_type(random), 3, random)),
        },
    );
}
