//! Replaces PostgreSQL's functions that build JSON by `to_json`, arrays and `array_agg`.

use crate::syntax::{call, expression, plain_arguments, take};
use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArguments, Ident};

/// `None` for all other functions.
pub(super) fn replacement(name: &str, function: &mut Function) -> Option<Expr> {
    let FunctionArguments::List(list) = &mut function.args else { return None };
    let whole = match (name.strip_prefix("json_").or(name.strip_prefix("jsonb_"))?, list.args.len())
    {
        ("agg", 1) => "to_json",
        ("object_agg", 2) => {
            let [name, value] = &mut plain_arguments(&mut list.args)?[..] else { return None };
            **name = field(take(name), take(value));
            list.args.pop();
            "json_object_of"
        }
        ("build_array", _) => {
            let items = plain_arguments(&mut list.args)?.into_iter().map(|it| to_json(take(it)));
            return Some(to_json(call("make_array", items.collect())));
        }
        ("build_object", count) if count % 2 == 0 => {
            let mut arguments = plain_arguments(&mut list.args)?;
            return Some(json_object(arguments.chunks_mut(2).map(|it| (take(it[0]), take(it[1])))));
        }
        _ => return None,
    };
    function.name = vec![Ident::new("array_agg")].into();
    Some(call(whole, vec![Expr::Function(function.clone())]))
}

/// Takes names and values.
pub(crate) fn json_object(fields: impl Iterator<Item = (Expr, Expr)>) -> Expr {
    let fields = fields.map(|(name, value)| field(name, value)).collect();
    call("json_object_of", vec![call("make_array", fields)])
}

fn field(name: Expr, value: Expr) -> Expr {
    expression("json_field_of($1, to_json($1))", [name, value])
}

fn to_json(value: Expr) -> Expr {
    call("to_json", vec![value])
}
