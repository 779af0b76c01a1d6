//! Seeded nests of operators: joins, groups, windows, limits, set operations and subqueries that use the outer row.

use super::judge::Judge;
use pyralog_env::sim::SeededRandom;

/// Each form is a query with the whole numbers `a` and `b`. Each `$q` is another such query.
const TABLES: &str = "SELECT buyer AS a, units AS b FROM sales WHERE id < 15; SELECT id AS a, parent AS b FROM buyers;
    SELECT i AS a, s::int AS b FROM kinds; SELECT 1 AS a, 2 AS b; SELECT id AS a, id AS b FROM kinds WHERE id > 99";

const OPERATORS: &str = "SELECT b AS a, a AS b FROM $q t; SELECT a % 3 AS a, coalesce(b, 7) AS b FROM $q t;
    SELECT 2 AS a, b FROM $q t; SELECT a, b FROM $q t WHERE $c; SELECT a, b FROM $q t WHERE $c;
    SELECT DISTINCT a, b FROM $q t; SELECT DISTINCT ON (a) a, b FROM $q t ORDER BY a, b DESC;
    SELECT a, $g AS b FROM $q t GROUP BY a; SELECT $g AS a, $g AS b FROM $q t; SELECT $g AS a, $g AS b FROM $q t;
    SELECT $g AS a, count(*) AS b FROM $q t HAVING $g < 3; SELECT a, $g AS b FROM $q t GROUP BY ROLLUP (a);
    SELECT a, $w AS b FROM $q t; SELECT a, b FROM $q t ORDER BY b DESC, a LIMIT 2;
    SELECT a, b FROM $q t ORDER BY a, b OFFSET 1; SELECT * FROM (SELECT a, b FROM $q t ORDER BY -a, b) t LIMIT 3;
    SELECT a, unnest(ARRAY[b, 1, 1]) AS b FROM $q t; $q $s $q; SELECT t.a, u.b FROM $q t $j JOIN $q u ON t.b = u.a;
    SELECT u.a, t.b FROM $q t $j JOIN $q u ON t.a = u.a AND t.b > 1";

/// `$r` is a query that uses the row of `o`.
const SUBQUERIES: &str = "SELECT a, b FROM $q o WHERE $n EXISTS $r; SELECT a, (EXISTS $r)::int AS b FROM $q o;
    SELECT a, b FROM $q o WHERE a = 3 OR $n EXISTS $r; SELECT a, b FROM $q o WHERE b $n IN (SELECT b FROM $r t);
    SELECT a, b FROM $q o WHERE b >= ALL (SELECT b FROM $r t); SELECT a, (SELECT $g FROM $r t) AS b FROM $q o;
    SELECT a, (SELECT b FROM $r t ORDER BY a, b LIMIT 1) AS b FROM $q o; SELECT a, (SELECT b FROM $r t) AS b FROM $q o;
    SELECT a, b FROM $q o WHERE b > (SELECT $g FROM $r t); SELECT o.a, l.b FROM $q o, LATERAL $r l;
    SELECT o.a, l.b FROM $q o LEFT JOIN LATERAL $r l ON true; SELECT l.a, o.b FROM $q o LEFT JOIN LATERAL $r l ON l.b < 3";

const CORRELATIONS: &str =
    "SELECT a, b FROM $q t WHERE $o; SELECT buyer AS a, units AS b FROM sales WHERE buyer = o.a;
    SELECT $g AS a, $g AS b FROM $q t WHERE $o; SELECT a, b FROM $q t WHERE $o AND $c;
    SELECT t.a, u.b FROM $q t $j JOIN $q u ON t.a = u.a AND $o";

/// The other placeholders.
const PARTS: [(char, &str); 7] = [
    (
        'c',
        "t.a = 2; t.b IS NULL; t.b < 3; t.a <> t.b; (SELECT max(id) FROM kinds) > 9; t.a $n IN (SELECT a FROM $q v)",
    ),
    (
        'o',
        "t.a = o.a; t.a = o.a; t.b = o.b; t.a % 2 = o.b; t.a = o.a AND o.b > 1; t.b < o.b; t.a = o.a AND t.b <> o.b",
    ),
    ('g', "count(*); count(t.b); count(DISTINCT t.b); max(t.b); coalesce(sum(t.b), 0)::int"),
    (
        'w',
        "(row_number() OVER (ORDER BY a, b))::int; count(b) OVER (ORDER BY a); max(b) OVER (ORDER BY b NULLS FIRST); count(*) OVER (); min(b) OVER (PARTITION BY a)",
    ),
    ('s', "UNION; UNION ALL; EXCEPT; EXCEPT ALL; INTERSECT; INTERSECT ALL"),
    ('j', "INNER; INNER; LEFT; RIGHT; FULL"),
    ('n', "NOT; "),
];

fn generate(kind: char, depth: u64, random: &mut SeededRandom) -> String {
    let forms = match kind {
        'q' if depth == 0 => TABLES,
        'q' if random.chance(25) => SUBQUERIES,
        'r' if depth == 0 || random.chance(25) => CORRELATIONS,
        'q' | 'r' => OPERATORS,
        _ => PARTS.iter().find(|it| it.0 == kind).unwrap().1,
    };
    let choices: Vec<_> = forms.split(';').map(str::trim).collect();
    let mut form = choices[random.below(choices.len() as u64) as usize].to_owned();
    if kind == 'r' && (forms == OPERATORS || depth > 0 && random.chance(30)) {
        let place = if random.chance(70) { form.find("$q") } else { form.rfind("$q") };
        place.inspect(|at| form.replace_range(*at..at + 2, "$r"));
    }
    let mut parts = form.split('$');
    let mut text = parts.next().unwrap().to_owned();
    for part in parts {
        text += &generate(part.chars().next().unwrap(), random.below(depth.max(1)), random);
        text += &part[1..];
    }
    if matches!(kind, 'q' | 'r') { format!("({text})") } else { text }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_generated_query_differs_silently() {
    Judge::start().compare_generated(
        pyralog_effort::seeds(300, 1_500, 50_000),
        75,
        |seed, random| {
            let order = ["", "ORDER BY a, b", "ORDER BY b, a DESC"][seed as usize % 3];
            format!("SELECT a, b FROM {} t {order}", generate('q', 4, random))
        },
    );
}
