//! The texts of the warnings.

pub(super) const FLOAT: &str =
    "float has 32 bits here, and 64 in PostgreSQL; write double precision or real";
pub(super) const CHAR: &str =
    "char adds no spaces here, and without a length it does not cut; write varchar(n) or rpad(…)";
pub(super) const CUT: &str = "a cast to an integer cuts the fraction here, and rounds in PostgreSQL; write trunc(x)::bigint or round(x)::bigint";
pub(super) const FRACTION: &str = "a constant such as 1.1 is an inexact double precision here, and exact in PostgreSQL; write 1.1::numeric(2, 1)";
pub(super) const QUOTIENT: &str = "a quotient or average of decimals has only four more digits after the point here; cast to double precision first, or round the result";
pub(super) const SUM: &str = "a sum of bigints is a whole number here, so its quotient has no fraction; write sum(x)::double precision or div(sum(x), n)";
pub(super) const PART: &str = "extract gives a whole number here, so its quotient has no fraction; write extract(…)::double precision or extract(…)::int";
pub(super) const SECOND: &str = "extract cuts the fraction of seconds and milliseconds here; write floor(extract(…)) or extract(microseconds FROM …) / 1e6";
pub(super) const ROUND: &str = "round takes a double precision half away from zero here, and to the even number in PostgreSQL; write round(x::numeric)";
pub(super) const REAL: &str = "a real in a function, or beside another type of number, has 32 bits here, and 64 in PostgreSQL; cast it to double precision";
pub(super) const TIME_TEXT: &str = "a time or interval as text has another form than in PostgreSQL; write to_char(t, 'YYYY-MM-DD HH24:MI:SS') or extract(epoch FROM …)";
pub(super) const NUMBER_TEXT: &str = "a floating-point number as text has another form than in PostgreSQL, such as 1.0; write to_char(x, 'FM990.00')";
pub(super) const BOOLEAN_TEXT: &str =
    "concat and format write true and false here, and t and f in PostgreSQL; write x::text";
pub(super) const ZONE: &str =
    "AT TIME ZONE gives a time with an offset here; timezone(zone, time) has PostgreSQL's result";
pub(super) const OFFSET: &str = "a text with an offset is converted to UTC here, and PostgreSQL ignores its offset; leave the offset out, or cast the text to timestamptz";
pub(super) const INSTANT: &str = "a parameter keeps its offset beside _timestamp, which is an instant that is shown in UTC; select and compare _timestamp::timestamptz";
pub(super) const STRFTIME: &str = "this pattern is read as one of strftime; a constant such as 'YYYY-MM' has PostgreSQL's meaning";
pub(super) const REGEX: &str = r"regular expressions are Rust's: [:alpha:] is only ASCII, \b and \< are borders of a word, $1 is a group, and \& is none; write \w, \W and \1";
pub(super) const JSON_ORDER: &str = "JSON is a text here, and is compared and joined as one; write (doc ->> 'name')::numeric or doc ->> 'name'";
pub(super) const LIST: &str = "generate_series and json_object_keys give one array here, and rows in PostgreSQL; call them in FROM";
pub(super) const FIRST_ITEM: &str =
    "array_remove and array_replace change only the first match here; use unnest and array_agg";
pub(super) const INDEX: &str = "a negative index counts from the end here, and gives NULL in PostgreSQL; write a[cardinality(a)]";
pub(super) const LENGTH: &str =
    "array_length of an empty array is 0 here, and NULL in PostgreSQL; write cardinality(a)";
pub(super) const ROUNDED: &str = "round or factorial of an integer is an integer here, so its quotient has no fraction; write x::double precision or div(x, n)";
pub(super) const NUMERIC: &str = "numeric without a scale has ten digits after the point here; write numeric(38, 2) with the digits that you need";
pub(super) const MIXED: &str =
    "a number beside a quoted one in CASE or UNION becomes a text here; leave the quotes out";
pub(super) const MERGED: &str = "a column of USING, INTERSECT, EXCEPT, lag or lead keeps the type of one side here, and gets the common type in PostgreSQL; cast both sides to one type";
pub(super) const DOUBLE: &str = "a double beside a decimal in a comparison, CASE, UNION or coalesce becomes a decimal with 15 digits after the point here; cast the decimal to double precision";
pub(super) const ROW_QUOTIENT: &str = "this quotient with a row number has four digits after the point here, and more or none in PostgreSQL; cast both sides to bigint or to double precision";
pub(super) const UUID: &str = "a uuid is a text here, so its letter case and dashes count; write it in lower case, with dashes";
pub(super) const BASE64: &str = "base64 has no padding here; write rtrim(encode(x, 'base64'), '=')";
pub(super) const JSON_TEXT: &str = "JSON keeps its spaces and the order of its fields here, so its text differs from that of PostgreSQL; take single values with ->>";
pub(super) const SCALE: &str = "all values of an expression have the same digits after the point here, such as 0.00 for 0; write round(x, 2)::text";
pub(super) const SPAN_SUM: &str = "a sum or average of differences of times has a day for each 24 hours here, and is cut to microseconds; use extract(epoch FROM …)";
pub(super) const SIZE: &str = "the sizes of tables are NULL here; sys.partitions has them";
pub(super) const ALTERNATIVE: &str = "a regular expression takes the first alternative that fits here, and the longest in PostgreSQL; write the longer one first";
pub(super) const ZONE_NAME: &str = "an abbreviation such as CET has summer time here, and none in PostgreSQL; write an offset, or a name such as Europe/Oslo";
pub(super) const TIME_DIGITS: &str = "a part of a microsecond, and the part of a month in 1.3 years, is cut here and rounded in PostgreSQL; write whole microseconds and months";
pub(super) const DATE_SUM: &str = "a date plus whole days or months is a date here, and a timestamp in PostgreSQL; cast the sum to one of them";
pub(super) const NESTED_TEXT: &str = "an array or a row has another text than in PostgreSQL; write ARRAY[…] for a constant, and array_to_string or json_build_array for a result";
pub(super) const BYTES_TEXT: &str = "bytes as text are read as UTF-8 here, and are hexadecimal digits in PostgreSQL; write encode(x, 'hex'), or text(x) for UTF-8";
pub(super) const NULL_ITEM: &str =
    "in arrays, NULL equals NULL and comes before all values here; replace it with coalesce";
pub(super) const INNER_LISTS: &str = "unnest of a nested array gives the inner arrays here, and their items in PostgreSQL; use arrays of one dimension";
pub(super) const JSON_INDEX: &str = "a quoted number also finds an item of a JSON array here; write the index without quotes, or use #>";
pub(super) const BITS: &str = "to_hex and << work with 64 bits here; cast the number to bigint";
pub(super) const RECURSION: &str = "each step of a recursive query is rounded to the type of its first rows here; cast these to the digits that you need, and write round(…) in the step";
pub(super) const FIT: &str =
    "regr_r2 of a constant is NULL here, and 1 in PostgreSQL; write power(corr(y, x), 2)";
pub(super) const UNNEST_ORDER: &str =
    "the ORDER BY of a subquery does not hold through unnest here; sort after the unnest";
pub(super) const LOG_ROW: &str = "the row of a log also has _offset and the other system columns; name the columns in a subquery, or use json_build_object";
pub(super) const UNCHECKED: &str = "the query is too large to check whether PostgreSQL has another result; split it, or import its VALUES as a log";
pub(super) const JSON_KEY: &str = "a column without an alias has another name here, also as a key in JSON; name each column of the subquery with AS";
pub(super) const QUOTED: &str = "a quoted number beside a decimal is rounded to the digits of that decimal here; write '0.301'::numeric(4, 3)";
pub(super) const REAL_SUM: &str =
    "a sum of reals has 64 bits here, and 32 in PostgreSQL; write sum(x::double precision)";
pub(super) const REAL_LIST: &str = "the constants of IN beside a real keep 64 bits here, and get 32 in PostgreSQL; write 0.4::real";
