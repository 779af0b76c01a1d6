//! Compares random nested subqueries with a small model of SQL.
//!
//! The number of queries is twice `PROPTEST_CASES`, or 512 if that is not set.

use crate::node::Node;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use tokio::runtime::Runtime;

/// The columns of every subquery. `w` is the result of the last window function, or `n`.
const COLUMNS: [&str; 5] = ["_partition", "_offset", "k", "n", "w"];
const PARTITION: usize = 0;
const OFFSET: usize = 1;
const K: usize = 2;
const N: usize = 3;
const W: usize = 4;

type Row = [Option<i64>; 5];

/// A log and its rows.
struct Table {
    name: &'static str,
    rows: Vec<Row>,
    /// True if rows can be ordered by offset alone.
    has_one_partition: bool,
}

/// One `SELECT` around the previous one.
#[derive(Debug, Clone)]
struct Level {
    filter: Option<Filter>,
    window: Option<Window>,
    order: Option<(Order, Limit)>,
}

#[derive(Debug, Clone)]
enum Filter {
    Below(usize, i64),
    AtLeast(usize, i64),
    Remainder(usize, i64),
}

/// The columns to order by, with `true` for descending. Partition and offset follow, so that the
/// order is total.
#[derive(Debug, Clone)]
struct Order {
    by: Vec<(usize, bool)>,
    is_partition_first: bool,
    descending: [bool; 2],
}

#[derive(Debug, Clone)]
struct Limit {
    rows: Option<usize>,
    skipped: usize,
}

#[derive(Debug, Clone)]
struct Window {
    function: WindowFunction,
    is_by_k: bool,
    order: Order,
}

#[derive(Debug, Clone, Copy)]
enum WindowFunction {
    RowNumber,
    Lag,
    RunningSum,
    SumOfThree,
}

/// The outermost `SELECT`.
#[derive(Debug, Clone)]
enum OuterQuery {
    Columns(Vec<usize>),
    Aggregates,
}

impl Filter {
    fn sql(&self) -> String {
        match self {
            Filter::Below(column, value) => format!("{} < {value}", COLUMNS[*column]),
            Filter::AtLeast(column, value) => format!("{} >= {value}", COLUMNS[*column]),
            Filter::Remainder(column, value) => format!("{} % 3 = {value}", COLUMNS[*column]),
        }
    }

    fn holds(&self, row: &Row) -> bool {
        match self {
            Filter::Below(column, value) => row[*column].is_some_and(|cell| cell < *value),
            Filter::AtLeast(column, value) => row[*column].is_some_and(|cell| cell >= *value),
            Filter::Remainder(column, value) => row[*column].is_some_and(|cell| cell % 3 == *value),
        }
    }
}

impl Order {
    fn columns(&self, table: &Table) -> Vec<(usize, bool)> {
        let [partition, offset] = self.descending;
        let mut columns = self.by.clone();
        match (table.has_one_partition, self.is_partition_first) {
            (true, _) => columns.push((OFFSET, offset)),
            (false, true) => columns.extend([(PARTITION, partition), (OFFSET, offset)]),
            (false, false) => columns.extend([(OFFSET, offset), (PARTITION, partition)]),
        }
        columns
    }

    fn sql(&self, table: &Table) -> String {
        let column = |(column, is_descending): (usize, bool)| {
            format!("{}{}", COLUMNS[column], if is_descending { " DESC" } else { "" })
        };
        let columns: Vec<String> = self.columns(table).into_iter().map(column).collect();
        format!("ORDER BY {}", columns.join(", "))
    }

    /// NULL is the largest value.
    fn compare(&self, table: &Table, a: &Row, b: &Row) -> Ordering {
        let key = |cell: Option<i64>| (cell.is_none(), cell);
        let column = |(column, is_descending): (usize, bool)| {
            let ascending = key(a[column]).cmp(&key(b[column]));
            if is_descending { ascending.reverse() } else { ascending }
        };
        self.columns(table).into_iter().map(column).fold(Ordering::Equal, Ordering::then)
    }
}

impl Window {
    fn sql(&self, table: &Table) -> String {
        let (function, frame) = match self.function {
            WindowFunction::RowNumber => ("row_number()", ""),
            WindowFunction::Lag => ("lag(n)", ""),
            WindowFunction::RunningSum => ("sum(n)", ""),
            WindowFunction::SumOfThree => ("sum(n)", " ROWS BETWEEN 2 PRECEDING AND CURRENT ROW"),
        };
        let partition = if self.is_by_k { "PARTITION BY k " } else { "" };
        format!("{function} OVER ({partition}{}{frame})", self.order.sql(table))
    }

    fn apply(&self, table: &Table, rows: &mut [Row]) {
        rows.sort_by(|a, b| self.order.compare(table, a, b));
        let mut seen: BTreeMap<Option<i64>, Vec<i64>> = BTreeMap::new();
        for row in rows {
            let before = seen.entry(row[K].filter(|_| self.is_by_k)).or_default();
            let n = row[N].expect("every record has n");
            row[W] = match self.function {
                WindowFunction::RowNumber => Some(before.len() as i64 + 1),
                WindowFunction::Lag => before.last().copied(),
                WindowFunction::RunningSum => Some(before.iter().sum::<i64>() + n),
                WindowFunction::SumOfThree => Some(before.iter().rev().take(2).sum::<i64>() + n),
            };
            before.push(n);
        }
    }
}

impl Level {
    fn sql(&self, table: &Table, inner: Option<&str>) -> String {
        let from = inner.map_or(table.name.to_owned(), |inner| format!("({inner})"));
        let w = match (&self.window, inner) {
            (Some(window), _) => format!("{} AS w", window.sql(table)),
            (None, Some(_)) => "w".to_owned(),
            (None, None) => "n AS w".to_owned(),
        };
        let mut sql = format!("SELECT _partition, _offset, k, n, {w} FROM {from}");
        if let Some(filter) = self.filter(inner.is_some()) {
            sql += &format!(" WHERE {}", filter.sql());
        }
        if let Some((order, limit)) = &self.order {
            sql += &format!(" {}", order.sql(table));
            if let Some(rows) = limit.rows {
                sql += &format!(" LIMIT {rows}");
            }
            if limit.skipped > 0 {
                sql += &format!(" OFFSET {}", limit.skipped);
            }
        }
        sql
    }

    /// The innermost subquery cannot filter by `w`.
    fn filter(&self, has_w: bool) -> Option<&Filter> {
        let column = |filter: &Filter| match filter {
            Filter::Below(column, _)
            | Filter::AtLeast(column, _)
            | Filter::Remainder(column, _) => *column,
        };
        self.filter.as_ref().filter(|filter| has_w || column(filter) != W)
    }

    fn apply(&self, table: &Table, rows: &mut Vec<Row>, has_w: bool) {
        if let Some(filter) = self.filter(has_w) {
            rows.retain(|row| filter.holds(row));
        }
        if let Some(window) = &self.window {
            window.apply(table, rows);
        }
        if let Some((order, limit)) = &self.order {
            rows.sort_by(|a, b| order.compare(table, a, b));
            rows.drain(..limit.skipped.min(rows.len()));
            rows.truncate(limit.rows.unwrap_or(usize::MAX));
        }
    }
}

impl OuterQuery {
    fn sql(&self, inner: &str) -> String {
        match self {
            // Replaces the outermost columns. A further `SELECT` around the subquery would lose
            // its order.
            OuterQuery::Columns(columns) => {
                let names: Vec<&str> = columns.iter().map(|column| COLUMNS[*column]).collect();
                inner.replacen(
                    "SELECT _partition, _offset, k, n, ",
                    &format!("SELECT {}, ", names.join(", ")),
                    1,
                )
            }
            OuterQuery::Aggregates => format!(
                "SELECT count(*), min(_offset), max(_offset), sum(n), max(w) FROM ({inner})"
            ),
        }
    }

    fn expected_rows(&self, rows: &[Row]) -> Vec<String> {
        let line = |cells: Vec<Option<i64>>| {
            let cell = |cell: Option<i64>| cell.map_or("NULL".to_owned(), |cell| cell.to_string());
            cells.into_iter().map(cell).collect::<Vec<_>>().join(" ")
        };
        let column = |column: usize| rows.iter().filter_map(move |row| row[column]);
        match self {
            OuterQuery::Columns(columns) => {
                let cells = |row: &Row| columns.iter().chain([&W]).map(|at| row[*at]).collect();
                rows.iter().map(|row| line(cells(row))).collect()
            }
            OuterQuery::Aggregates => vec![line(vec![
                Some(rows.len() as i64),
                column(OFFSET).min(),
                column(OFFSET).max(),
                column(N).reduce(|a, b| a + b),
                column(W).max(),
            ])],
        }
    }
}

fn orders() -> impl Strategy<Value = Order> {
    let by = prop::collection::vec((select(vec![K, N, OFFSET]), any::<bool>()), 0..2);
    (by, any::<bool>(), any::<[bool; 2]>()).prop_map(|(by, is_partition_first, descending)| Order {
        by,
        is_partition_first,
        descending,
    })
}

fn levels() -> impl Strategy<Value = Level> {
    let column = || 0..COLUMNS.len();
    let filters = prop_oneof![
        (column(), 0..40_i64).prop_map(|(column, value)| Filter::Below(column, value)),
        (column(), 0..40_i64).prop_map(|(column, value)| Filter::AtLeast(column, value)),
        (column(), 0..3_i64).prop_map(|(column, value)| Filter::Remainder(column, value)),
    ];
    let limits = (prop::option::of(1..30_usize), prop_oneof![Just(0), 1..8_usize])
        .prop_map(|(rows, skipped)| Limit { rows, skipped });
    let functions = select(vec![
        WindowFunction::RowNumber,
        WindowFunction::Lag,
        WindowFunction::RunningSum,
        WindowFunction::SumOfThree,
    ]);
    let windows = (functions, any::<bool>(), orders())
        .prop_map(|(function, is_by_k, order)| Window { function, is_by_k, order });
    let parts = (
        prop::option::weighted(0.3, filters),
        prop::option::weighted(0.2, windows),
        prop::option::weighted(0.8, (orders(), limits)),
    );
    parts.prop_map(|(filter, window, order)| Level { filter, window, order })
}

fn outer_queries() -> impl Strategy<Value = OuterQuery> {
    let columns = prop::collection::vec(0..W, 1..3);
    prop_oneof![3 => columns.prop_map(OuterQuery::Columns), 1 => Just(OuterQuery::Aggregates)]
}

/// Creates a table. `counts` has the number of records in each partition.
async fn table(node: &Node, name: &'static str, counts: &[i64]) -> Table {
    let log = node.create(name, counts.len() as u32, "k BIGINT, n BIGINT").await;
    let mut rows = Vec::new();
    for (partition, count) in counts.iter().enumerate() {
        let mut values = Vec::new();
        for offset in 0..*count {
            let k = Some((offset + partition as i64) % 5).filter(|k| *k != 3);
            let n = offset * 37 % 101;
            let k_text = k.map_or("null".to_owned(), |k| k.to_string());
            values.push(format!("{{\"k\": {k_text}, \"n\": {n}}}"));
            rows.push([Some(partition as i64), Some(offset), k, Some(n), Some(n)]);
        }
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        node.append_values(log, partition as u32, &values).await;
    }
    Table { name, rows, has_one_partition: counts.len() == 1 }
}

fn check(
    node: &Node,
    runtime: &Runtime,
    table: &Table,
    levels: &[Level],
    outer_query: &OuterQuery,
) {
    let (mut sql, mut rows) = (None, table.rows.clone());
    for level in levels {
        level.apply(table, &mut rows, sql.is_some());
        sql = Some(level.sql(table, sql.as_deref()));
    }
    let sql = outer_query.sql(&sql.expect("there is a level"));
    let mut expected = outer_query.expected_rows(&rows);
    let mut answer = runtime.block_on(node.rows(&sql));
    if levels.last().is_none_or(|level| level.order.is_none()) {
        expected.sort();
        answer.sort();
    }
    assert_eq!(answer, expected, "{sql}");
}

#[pyralog_scheduler::test]
fn nested_queries_agree_with_a_model() {
    let runtime = Runtime::new().unwrap();
    let node = runtime.block_on(Node::start());
    let tables = runtime.block_on(async {
        // The second table is large enough to be read by two threads.
        [table(&node, "few", &[20]).await, table(&node, "many", &[2_500, 30, 2_200]).await]
    });
    let usual = Config::default();
    let config = Config {
        failure_persistence: None,
        cases: 2 * usual.cases / pyralog_effort::choose(5, 1, 1),
        ..usual
    };
    let random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let cases = (0..tables.len(), prop::collection::vec(levels(), 1..5), outer_queries());
    let mut runner = TestRunner::new_with_rng(config, random);
    let checked = runner.run(&cases, |(table, levels, outer_query)| {
        check(&node, &runtime, &tables[table], &levels, &outer_query);
        Ok(())
    });
    checked.unwrap();
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_limit_in_a_subquery_keeps_its_rows() {
    let node = Node::start().await;
    table(&node, "few", &[20]).await;
    let first = "SELECT * FROM few ORDER BY _offset LIMIT 3";
    let last = "SELECT * FROM few ORDER BY _offset DESC LIMIT 3 OFFSET 1";
    let skipped = "SELECT * FROM few ORDER BY _offset DESC OFFSET 17";
    for (sql, expected) in [
        (format!("SELECT _offset FROM ({first}) ORDER BY _offset DESC"), ["2", "1", "0"]),
        (format!("SELECT _offset FROM ({last}) ORDER BY _offset"), ["16", "17", "18"]),
        (format!("SELECT _offset FROM ({first}) ORDER BY _offset DESC LIMIT 10"), ["2", "1", "0"]),
        (format!("SELECT _offset FROM ({skipped}) ORDER BY _offset"), ["0", "1", "2"]),
    ] {
        assert_eq!(node.rows(&sql).await, expected, "{sql}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_filter_keeps_the_names_of_its_columns() {
    let node = Node::start().await;
    table(&node, "few", &[20]).await;
    let inner = "SELECT _partition, _offset, n AS w FROM few ORDER BY _offset OFFSET 17";
    let sql = format!("SELECT _partition, w FROM ({inner}) WHERE _partition >= 0 ORDER BY _offset");
    assert_eq!(node.rows(&sql).await, ["0 23", "0 60", "0 97"]);
}
