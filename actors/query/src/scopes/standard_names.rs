//! The names that PostgreSQL gives to the columns of a subquery.

use super::tables::{last_part, named_tables};
use crate::column_names::standard_name;
use crate::postgres::PostgresType;
use crate::syntax::{first_select, normalized, short_name};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, ArrayElemTypeDef, DataType, Expr, Select, SelectItem,
    SelectItemQualifiedWildcardKind, TableAlias, TableFactor, TrimWhereField,
};

/// The functions in `FROM` whose alias also names their column.
const FUNCTIONS_OF_ONE_COLUMN: [&str; 7] = [
    "generate_series",
    "json_object_keys",
    "jsonb_object_keys",
    "range",
    "regexp_split_to_table",
    "string_to_table",
    "unnest",
];

/// `None` for a star, and for a column that PostgreSQL calls `?column?`.
pub(super) fn name_of(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(normalized(alias)),
        SelectItem::UnnamedExpr(expression) => {
            own_name(expression).or_else(|| fallback_name(expression))
        }
        _ => None,
    }
}

/// A name that a cast or a `CASE` passes on.
fn own_name(expression: &Expr) -> Option<String> {
    let function = match expression {
        Expr::Case { else_result: Some(inner), .. }
        | Expr::Cast { expr: inner, .. }
        | Expr::Collate { expr: inner, .. }
        | Expr::Nested(inner) => return own_name(inner),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(field) => Some(field),
                AccessExpr::Subscript(_) => None,
            });
            return own_name(field.unwrap_or(root));
        }
        Expr::Subquery(query) => return name_of(first_select(&query.body)?.projection.first()?),
        Expr::Array(_) => "array",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Ceil { .. } => "ceil",
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Extract { .. } => "extract",
        Expr::Floor { .. } => "floor",
        Expr::Overlay { .. } => "overlay",
        Expr::Position { .. } => "position",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        Expr::Trim { .. } => "btrim",
        Expr::Tuple(_) => "row",
        _ => return standard_name(expression),
    };
    Some(function.to_owned())
}

fn fallback_name(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Case { .. } => Some("case".to_owned()),
        Expr::Cast { data_type, .. } => Some(type_name(data_type)),
        Expr::Collate { expr: inner, .. } | Expr::Nested(inner) => fallback_name(inner),
        Expr::Interval(_) => Some("interval".to_owned()),
        Expr::TypedString(constant) => Some(type_name(&constant.data_type)),
        _ => None,
    }
}

/// The name of a type in `pg_type`. An array has the name of its items.
fn type_name(data_type: &DataType) -> String {
    if let DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) = data_type {
        return type_name(item);
    }
    let written = data_type.to_string().to_lowercase();
    let without_size = match (written.split_once('('), written.rsplit_once(')')) {
        (Some((before, _)), Some((_, after))) => format!("{before}{after}"),
        _ => written,
    };
    match &*without_size {
        "char" | "character" => "bpchar".to_owned(),
        "dec" | "decimal" => "numeric".to_owned(),
        "float" => "float8".to_owned(),
        "int" => "int4".to_owned(),
        name => PostgresType::all()
            .find(|it| it.sql_name() == name)
            .map_or_else(|| name.to_owned(), |it| it.catalog_name()),
    }
}

/// The alias of a function in `FROM`, if it also names the only column.
pub(super) fn column_alias(table: &mut TableFactor) -> Option<&mut TableAlias> {
    let alias = match table {
        TableFactor::UNNEST { alias, array_exprs, .. } if array_exprs.len() == 1 => alias,
        TableFactor::Table { name, alias, args: Some(_), .. }
        | TableFactor::Function { name, alias, .. }
            if FUNCTIONS_OF_ONE_COLUMN.contains(&&*short_name(name)) =>
        {
            alias
        }
        _ => return None,
    };
    alias.as_mut().filter(|alias| alias.columns.is_empty())
}

/// True for the cast of a column that a star of the same query also gives, as in `SELECT *, id::TEXT`.
pub(super) fn repeats_star(select: &Select, mut expression: &Expr) -> bool {
    while let Expr::Cast { expr: inner, .. } | Expr::Nested(inner) = expression {
        expression = inner;
    }
    let table = match expression {
        Expr::Identifier(_) => None,
        Expr::CompoundIdentifier(parts) => parts.iter().rev().nth(1).map(normalized),
        _ => return false,
    };
    select.projection.iter().any(|item| match (item, &table) {
        (
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _),
            Some(table),
        ) => last_part(name) == *table,
        (SelectItem::QualifiedWildcard(..), None) => named_tables(&select.from).len() == 1,
        _ => matches!(item, SelectItem::Wildcard(_)),
    })
}
