//! Replaces the internals of the planner in its messages by terms of SQL.

use crate::sql_types::sql_type_name;
use regex::{Captures, Regex};
use std::sync::LazyLock;

const SUBQUERY: &str = "a subquery in this place or of this form; one that uses the outer row should \
                        compare it with = in its WHERE. Otherwise write a join or a window function";

/// Each pattern with its replacement, in the order in which they are applied.
const REPLACEMENTS: [(&str, &str); 29] = [
    (
        r"Physical plan does not support logical expression (\w*Subquery|Exists|Outer|SetComparison).*",
        SUBQUERY,
    ),
    (
        r"Unsupported logical plan: .*|Invalid \(non-executable\) plan.*|[\w/ ]+ subquery can only be used in.*",
        SUBQUERY,
    ),
    (
        r"Physical plan does not support logical expression .*",
        "an aggregate, a window function or a star in this place",
    ),
    (r"Unsupported ast node (?:in sqltorel: )?(\w+).*", "the syntax $1 in this place"),
    (r#"Unsupported SQL type Custom.*?value: "(\w+)".*"#, "the type $1"),
    (
        r"(Execution error|Error during planning|Internal error): |Function '\w+' user-defined coercion failed with: ",
        "",
    ),
    (
        r"\.* No function matches the given name.*|\. Candidate functions.*| to the signature .*| \(DataType: .*?\)+",
        "",
    ),
    (
        r"(Argument #\d|(First|Second|Third) argument) must be .*, got .*|Arguments must be literals",
        "generate_series and range in FROM take constant integers or times; otherwise write SELECT unnest(generate_series(…))",
    ),
    (
        r"Aggregate can not be used as a sliding accumulator.*",
        "this aggregate over a moving frame; begin the frame at UNBOUNDED PRECEDING, or use min, max or sum",
    ),
    (
        r"Cast error: Overflow converting (.*?) to Nanosecond.*",
        "TIMESTAMP covers only the years 1678 to 2261; write '$1'::TIMESTAMP(6)",
    ),
    (
        r"Unsupported Value '\w+Literal.*",
        "a constant with this prefix is not supported; write a plain text or number",
    ),
    (
        r"Unsupported Interval Expression with.*",
        "a precision or TO after an interval; write the units in its text, as in '1 minute 30 seconds'",
    ),
    (
        r"Unsupported CAST from Struct.*",
        "a cast of a row; use json_build_object, or cast its fields",
    ),
    (
        r"No field named .*\?key \d.*|Unsupported Subquery plan|Physical plan does not support undecorrelated.*",
        SUBQUERY,
    ),
    (
        r"Plan: \[.*does not satisfy.*",
        "the planner has found no valid plan; remove constant columns from ORDER BY and PARTITION BY",
    ),
    (
        r"Schema contains qualified field name (.*) and unqualified field name (.*) which would be ambiguous",
        "the name $2 is ambiguous beside $1; choose another alias",
    ),
    (r"\b(?:Boolean|outer_ref)\(([^()]+)\)", "$1"),
    (
        r"Nested identifiers are not yet supported for OuterReferenceColumn (.*)",
        "a field of the outer column $1; if a table has that name too, give it another alias",
    ),
    (
        r"ScalarSubqueryExpr evaluated before.*",
        "a subquery in VALUES; write SELECT … UNION ALL SELECT …",
    ),
    (r"While expanding wildcard, ", ""),
    (
        r#"Projections require unique expression names but the expression "(?:CAST\()?([\w.]+).* "CAST\(.*|Projections require unique expression names but the expression "CAST\(([\w.]+).*"#,
        "a cast of $1$2 cannot stand beside that column here; compute the cast in a subquery, with an alias",
    ),
    (
        r"Invalid function 'all'.*",
        "ALL is not supported after this operator; join the conditions with AND",
    ),
    (r"Fail to find the coerced type.*", "the arguments have no common type; cast them to one"),
    (
        r".*only support Literal types for field.*",
        "the further arguments of a window function must be constants",
    ),
    (
        r"Cannot access field.*not Struct, Map, or Null",
        "only a struct or a map takes […] with a name; for JSON write doc -> 'name'",
    ),
    (r"Function '\w+' failed to match any signature, errors: (.*?)\.?,Function.*", "$1"),
    (r"count\((?:Int64\(1\)|1)\) AS count", "count"),
    (r#"\b(?:Literal\()?Utf8\("(.*?)"\)(?:, None\))?"#, "'$1'"),
    (r"\b(?:Int|Float)64\((-?[\d.]+)\)", "$1"),
];
const ARROW_TYPE: &str = r"\b(?:U?Int(?:8|16|32|64)|Float(?:32|64)|Utf8(?:View)?|Date32)\b|\b(?:Decimal128|Timestamp|Duration|Interval|Time64)\([^()]*\)";

pub(super) fn in_sql_terms(message: &str) -> String {
    fn compile(pattern: &str) -> Regex {
        Regex::new(pattern).expect("the pattern is fixed")
    }
    static PATTERNS: LazyLock<[(Regex, &str); REPLACEMENTS.len()]> =
        LazyLock::new(|| REPLACEMENTS.map(|(pattern, new)| (compile(pattern), new)));
    static TYPES: LazyLock<Regex> = LazyLock::new(|| compile(ARROW_TYPE));
    let message = PATTERNS.iter().fold(message.to_owned(), |text, (pattern, new)| {
        pattern.replace_all(&text, *new).into_owned()
    });
    let name = |found: &Captures<'_>| {
        found[0].parse().map_or_else(|_| found[0].to_owned(), |kind| sql_type_name(&kind))
    };
    TYPES.replace_all(&message, name).into_owned()
}
