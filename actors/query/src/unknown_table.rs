//! Explains errors about missing tables, and suggests a similar name.

use crate::catalog::{CATALOG, LATEST, LOGS};
use crate::postgres::PUBLIC;
use datafusion::catalog::CatalogProviderList;
use datafusion::common::utils::datafusion_strsim::levenshtein;
use pyralog_model::{ApiError, ErrorCode};

const NAMES_LISTED: usize = 10;

/// Replaces the error if it is about a missing table or schema.
pub(crate) fn with_suggestion(error: ApiError, catalogs: &dyn CatalogProviderList) -> ApiError {
    let name = error.message.strip_prefix("table '").and_then(|rest| {
        rest.strip_suffix("' not found")?.strip_prefix(CATALOG)?.strip_prefix('.')
    });
    let Some((schema, table)) = name.and_then(|name| name.split_once('.')) else { return error };
    let Some(catalog) = catalogs.catalog(CATALOG) else { return error };
    let Some(provider) = catalog.schema(schema) else {
        let schemas = catalog.schema_names().join(", ");
        return invalid(format!("there is no schema '{schema}'; there are {schemas}"));
    };
    let names = provider.table_names();
    let what = match schema {
        LOGS | LATEST | PUBLIC => format!("there is no log '{table}'"),
        _ => format!("there is no table '{schema}.{table}'"),
    };
    invalid(match nearest(table, &names) {
        Some(near) => format!("{what}; did you mean {}?", quoted(near)),
        None if names.is_empty() => format!("{what}, and the schema is empty"),
        None => {
            let some: Vec<String> = names.iter().take(NAMES_LISTED).map(|n| quoted(n)).collect();
            let more = if names.len() > NAMES_LISTED { ", …" } else { "" };
            format!("{what}; there are {}{more}", some.join(", "))
        }
    })
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::QueryInvalid, message)
}

/// A name that differs only in case or in a few letters.
fn nearest<'a>(wanted: &str, names: &'a [String]) -> Option<&'a String> {
    let wanted = wanted.to_lowercase();
    let distance = |name: &String| levenshtein(&wanted, &name.to_lowercase());
    let nearest = names.iter().map(|name| (distance(name), name)).min()?;
    (nearest.0 <= (wanted.chars().count() / 3).max(1)).then_some(nearest.1)
}

/// Puts the name in quotes if SQL requires it.
fn quoted(name: &str) -> String {
    let plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if plain { name.to_owned() } else { format!("\"{name}\"") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_names_are_suggested() {
        let names = ["Flights", "planes", "my-log"].map(str::to_owned);
        let near = |wanted| nearest(wanted, &names).map(|name| quoted(name));
        assert_eq!(near("flights").as_deref(), Some("\"Flights\""));
        assert_eq!(near("flight").as_deref(), Some("\"Flights\""));
        assert_eq!(near("plane").as_deref(), Some("planes"));
        assert_eq!(near("mylog").as_deref(), Some("\"my-log\""));
        assert_eq!(near("weather"), None);
        assert_eq!(near("x"), None);
    }
}
