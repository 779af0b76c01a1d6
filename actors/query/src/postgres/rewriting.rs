//! Replaces the syntax of PostgreSQL that DataFusion lacks. No replacement repeats an
//! expression, so the limits of `parsing` still bound the size of the statement.

use super::catalog::{PG_CATALOG, is_catalog_table};
use super::empty_tables::{EmptyQueries, without_rows};
use super::{PostgresSession, functions};
use crate::catalog::QuerySnapshot;
use crate::column_names::standard_name;
use crate::syntax::{self, constant_text, expression, normalized, short_name, take};
use crate::visiting::{rewrite, rewrite_table_names};
use datafusion::execution::session_state::SessionState;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, ObjectName, ObjectNamePart, Query, SelectItem, Value, VisitorMut,
};
use pyralog_model::{ApiError, ErrorCode};
use std::ops::ControlFlow;

/// Grafana lists the schemas of the search path with a subquery that ends like this.
const SEARCH_PATH_SOURCE: &str = "string_to_array(current_setting('search_path'), ',') s";
/// psql adds the options of a table's TOAST table with this subquery.
const TOAST_OPTIONS: &str = "SELECT 'toast.' || x FROM pg_catalog.unnest(tc.reloptions) x";

/// Replaces an escaped character of `LIKE`.
pub(super) const ESCAPED: &str = r"\${1}${2}";

/// The longest type that is repeated for each item of an array.
const TYPE_BYTES_MAX: usize = 30;

/// Adapts a statement. Returns PostgreSQL's name for each result column, unless there is a wildcard.
pub(crate) fn adapt(
    statement: &mut Statement,
    state: &SessionState,
    session: &PostgresSession,
    snapshot: &QuerySnapshot,
) -> Result<Vec<Option<String>>, ApiError> {
    let is_explained = matches!(statement, Statement::Explain(_));
    let Some(sql) = syntax::inner_statement(statement) else { return Ok(Vec::new()) };
    let names = name_columns(sql);
    rewrite_table_names(sql, |name| qualify(name, session));
    let empty = EmptyQueries(&|name| state.aggregate_functions().contains_key(name));
    match rewrite(sql, &mut Rewriter { session, snapshot, empty }) {
        None => Ok(if is_explained { Vec::new() } else { names }),
        Some(message) => Err(ApiError::new(ErrorCode::QueryInvalid, message)),
    }
}

/// PostgreSQL allows one name for several columns, but DataFusion needs different ones while it plans.
fn name_columns(sql: &mut ast::Statement) -> Vec<Option<String>> {
    let ast::Statement::Query(query) = sql else { return Vec::new() };
    let Some(select) = syntax::first_select_mut(&mut query.body) else { return Vec::new() };
    let (mut names, mut columns) = (Vec::new(), Vec::new());
    if select.projection.iter().any(syntax::is_star) {
        return names;
    }
    for (position, item) in select.projection.iter_mut().enumerate() {
        let (expr, name, is_named) = match item {
            SelectItem::ExprWithAlias { expr, alias } => (expr, normalized(alias), true),
            SelectItem::UnnamedExpr(expr) => {
                let (name, is_column) = (
                    standard_name(expr).unwrap_or_else(|| "?column?".to_owned()),
                    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)),
                );
                (expr, name, is_column)
            }
            _ => return Vec::new(),
        };
        if is_named && !columns.contains(&name) {
            columns.push(name.clone());
        } else {
            *item = SelectItem::ExprWithAlias {
                expr: take(expr),
                alias: Ident::with_quote('"', format!("?column{position}?")),
            };
        }
        names.push(Some(name));
    }
    if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(order), .. }) =
        &mut query.order_by
    {
        // `ORDER BY count` means the column of the result.
        for by in order {
            if let Expr::Identifier(name) = &by.expr
                && !columns.contains(&normalized(name))
                && let Some(position) = names.iter().position(|it| *it == Some(normalized(name)))
            {
                by.expr = syntax::number(position + 1);
            }
        }
    }
    names
}

/// Removes the name of the database, and finds the tables of `pg_catalog` without their schema.
fn qualify(name: &mut ObjectName, session: &PostgresSession) {
    match &name.0[..] {
        [_] if is_catalog_table(&short_name(name)) => {
            name.0.insert(0, ObjectNamePart::Identifier(PG_CATALOG.into()))
        }
        [ObjectNamePart::Identifier(database), _, _]
            if normalized(database) == session.database =>
        {
            _ = name.0.remove(0)
        }
        _ => {}
    }
}

struct Rewriter<'a> {
    session: &'a PostgresSession,
    snapshot: &'a QuerySnapshot,
    empty: EmptyQueries<'a>,
}

impl VisitorMut for Rewriter<'_> {
    type Break = String;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<String> {
        fetch_as_limit(query);
        if self.empty.contains(&query.body)
            && let Some(empty) = without_rows(query)
        {
            *query = empty;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut ast::TableFactor) -> ControlFlow<String> {
        // The catalog has the rows of `pg_get_keywords()` as a table.
        if let ast::TableFactor::Table { name, args, .. } = table {
            args.take_if(|call| call.args.is_empty() && is_catalog_table(&short_name(name)));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, place: &mut Expr) -> ControlFlow<String> {
        if let Some(replacement) = self.without_subquery(place) {
            *place = replacement;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, place: &mut Expr) -> ControlFlow<String> {
        match self.replacement(place) {
            Ok(Some(replacement)) => *place = replacement,
            Ok(None) => {}
            Err(message) => return ControlFlow::Break(message),
        }
        ControlFlow::Continue(())
    }
}

impl Rewriter<'_> {
    fn without_subquery(&self, place: &mut Expr) -> Option<Expr> {
        match place {
            Expr::Subquery(query) if self.empty.contains(&query.body) => Some(syntax::null()),
            Expr::Exists { subquery, negated } | Expr::InSubquery { subquery, negated, .. }
                if self.empty.contains(&subquery.body) =>
            {
                Some(Expr::value(Value::Boolean(*negated)))
            }
            Expr::InSubquery { expr, subquery, negated: false }
                if subquery.to_string().ends_with(SEARCH_PATH_SOURCE) =>
            {
                Some(expression("($1 = 'public')", [take(expr)]))
            }
            Expr::Function(Function { args: FunctionArguments::Subquery(query), .. })
                if self.empty.contains(&query.body) || query.to_string() == TOAST_OPTIONS =>
            {
                Some(expression("CAST(ARRAY[] AS TEXT[])", []))
            }
            _ => None,
        }
    }

    fn replacement(&self, place: &mut Expr) -> Result<Option<Expr>, String> {
        let is_null = |expression: &Expr| *expression == syntax::null();
        Ok(match place {
            Expr::Function(call) => return self.call(call),
            Expr::Cast { expr, data_type, .. } => return self.cast(expr, data_type),
            Expr::Identifier(name)
                if name.quote_style.is_none() && normalized(name) == "current_schema" =>
            {
                Some(syntax::text(super::PUBLIC))
            }
            // All texts are compared by their bytes.
            Expr::Collate { expr, collation }
                if matches!(&*short_name(collation), "default" | "C" | "POSIX") =>
            {
                Some(take(expr))
            }
            // The conditions may have subqueries that DataFusion cannot plan.
            Expr::Case { conditions, else_result, .. }
                if conditions.iter().all(|when| is_null(&when.result))
                    && else_result.as_deref().is_none_or(is_null) =>
            {
                Some(syntax::null())
            }
            Expr::InList { expr, list, .. } => {
                list.iter_mut().for_each(|item| decode_hex_beside(expr, item));
                None
            }
            Expr::BinaryOp { left, op: BinaryOperator::Eq | BinaryOperator::NotEq, right } => {
                // The catalog has the names of functions instead of their ids. PostgreSQL shows 0 as `-`.
                if matches!(standard_name(left).as_deref(), Some("typreceive" | "typsend"))
                    && **right == syntax::number(0)
                {
                    **right = syntax::text("-");
                }
                decode_hex_beside(left, right);
                decode_hex_beside(right, left);
                None
            }
            Expr::BinaryOp { op, .. } => {
                replace_qualified_operator(op);
                None
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => {
                in_list(left, right, false)
            }
            Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } => {
                in_list(left, right, true)
            }
            Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
                let is_other = |escape: &String| escape != "\\" && escape.chars().count() == 1;
                if let Some(escape) =
                    escape_char.clone().and_then(|it| it.into_string()).filter(is_other)
                {
                    (**pattern, *escape_char) = (with_backslashes(take(pattern), &escape), None);
                }
                None
            }
            _ => None,
        })
    }

    fn call(&self, call: &mut Function) -> Result<Option<Expr>, String> {
        let name = short_name(&call.name);
        if call.name.0.len() == 2 && !name.contains('.') {
            call.name.0.remove(0);
        }
        let list = if let FunctionArguments::List(list) = &mut call.args {
            &mut list.args[..]
        } else {
            &mut []
        };
        let arguments = list.iter_mut().filter_map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expression)) => Some(expression),
            _ => None,
        });
        functions::replacement(
            &name,
            &mut arguments.collect::<Vec<_>>(),
            self.session,
            self.snapshot,
        )
    }

    fn cast(&self, value: &mut Expr, to: &DataType) -> Result<Option<Expr>, String> {
        let name = match to {
            DataType::Custom(name, _) => short_name(name),
            DataType::Regclass
            | DataType::Bytea
            | DataType::Uuid
            | DataType::CharacterVarying(None) => to.to_string().to_lowercase(),
            _ => return Ok(None),
        };
        let object_id = |found: Option<i64>, text: &str| {
            let oid = found.or_else(|| text.parse().ok());
            oid.map(syntax::number).ok_or_else(|| format!("there is no table or type {text:?}"))
        };
        Ok(Some(match (&*name, constant_text(value)) {
            ("regclass", Some(text)) => {
                object_id(functions::relation_oid(&text, self.snapshot), &text)?
            }
            ("regtype", Some(text)) => object_id(functions::type_oid(&text), &text)?,
            ("regtype", None) => expression("format_type($1, -1)", [take(value)]),
            ("regproc", Some(text)) => syntax::text(text.trim_start_matches("pg_catalog.")),
            ("bytea", Some(ref text)) if let Some(digits) = text.strip_prefix("\\x") => {
                Expr::value(Value::HexStringLiteral(digits.to_owned()))
            }
            // The parameter of such a cast is a name.
            ("regclass", None) if syntax::placeholder(value).is_some() => {
                expression("CAST(NULL AS BIGINT)", [])
            }
            ("oid" | "regclass" | "int8", _) => expression("CAST($1 AS BIGINT)", [take(value)]),
            ("int2" | "int4" | "bool" | "float4" | "float8", _) => {
                expression(&format!("CAST($1 AS {name})"), [take(value)])
            }
            ("text" | "name" | "char" | "bpchar" | "varchar" | "character varying" | "uuid", _) => {
                expression("CAST($1 AS TEXT)", [take(value)])
            }
            _ => return Ok(None),
        }))
    }
}

/// Replaces `FETCH FIRST n ROWS ONLY`.
fn fetch_as_limit(query: &mut Query) {
    let Some(ast::Fetch { with_ties: false, percent: false, quantity }) = &mut query.fetch else {
        return;
    };
    let empty = ast::LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
    if let ast::LimitClause::LimitOffset { limit: limit @ None, .. } =
        query.limit_clause.get_or_insert(empty)
    {
        *limit = Some(quantity.take().unwrap_or_else(|| syntax::number(1)));
        query.fetch = None;
    }
}

/// psql shows bytes as `\x6b31`, and users paste that into their conditions.
fn decode_hex_beside(column: &Expr, constant: &mut Expr) {
    if matches!(column, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        && matches!(standard_name(column).as_deref(), Some("_key" | "_value"))
        && let Some(text) = constant_text(constant)
        && let Some(digits) = text.strip_prefix("\\x")
    {
        *constant = Expr::value(Value::HexStringLiteral(digits.to_owned()));
    }
}

/// Replaces `OPERATOR(pg_catalog.~)` and the like.
fn replace_qualified_operator(operator: &mut BinaryOperator) {
    let BinaryOperator::PGCustomBinaryOperator(parts) = operator else { return };
    *operator = match parts.last().map(String::as_str) {
        Some("~") => BinaryOperator::PGRegexMatch,
        Some("!~") => BinaryOperator::PGRegexNotMatch,
        Some("=") => BinaryOperator::Eq,
        _ => return,
    };
}

/// `value = ANY (ARRAY[…])` as a list, by which a scan can skip records.
fn in_list(value: &mut Expr, array: &mut Expr, negated: bool) -> Option<Expr> {
    let list = match array {
        // Only a parameter whose type is being inferred is still a placeholder.
        _ if let Some(name) = syntax::placeholder(array) => {
            let item = Expr::value(Value::Placeholder(item_placeholder(name)));
            return Some(expression("($1 = $1)", [take(value), item]));
        }
        Expr::Array(array) => std::mem::take(&mut array.elem),
        Expr::Cast {
            expr,
            data_type: DataType::Array(ast::ArrayElemTypeDef::SquareBracket(item, _)),
            ..
        } if item.to_string().len() <= TYPE_BYTES_MAX => {
            let Expr::Array(array) = &mut **expr else { return None };
            let cast = |value| Expr::Cast {
                kind: ast::CastKind::Cast,
                expr: Box::new(value),
                data_type: DataType::clone(item),
                array: false,
                format: None,
            };
            array.elem.drain(..).map(cast).collect()
        }
        // psycopg2 writes an empty list like this.
        _ if constant_text(array).is_some_and(|text| text == "{}") => Vec::new(),
        _ => return None,
    };
    Some(match list.is_empty() {
        true => Expr::value(Value::Boolean(negated)),
        false => Expr::InList { expr: Box::new(take(value)), list, negated },
    })
}

/// The placeholder that stands for the items of an array parameter.
pub(crate) fn item_placeholder(array: &str) -> String {
    format!("{array}_item")
}

/// DataFusion knows only the backslash as the escape character of `LIKE`.
fn with_backslashes(pattern: Expr, escape: &str) -> Expr {
    let code = escape.chars().next().map_or(0, u32::from);
    // An escaped character and each backslash get a backslash before them.
    let found = format!(r"(?s)\x{{{code:x}}}(.)|(\\)");
    expression(
        "regexp_replace($1, $1, $1, 'g')",
        [pattern, syntax::text(&found), syntax::text(ESCAPED)],
    )
}
