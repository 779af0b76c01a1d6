//! Functions that return their first argument. They warn if the operator around them has another result for it
//! in PostgreSQL.

use super::simple_function;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::logical_expr::{ScalarUDF, TypeSignature};
use pyralog_columns::QueryWarnings;
use std::sync::Arc;

pub(crate) struct ValueCheck {
    pub(crate) name: &'static str,
    types: &'static [DataType],
    differs: fn(&[ArrayRef]) -> bool,
    warning: &'static str,
}

pub(super) const ALL: [&ValueCheck; 8] =
    [&ZERO, &NEAR_HALF, &NEAR_WHOLE, &HALF, &UPPER_CASE, &LOWER_CASE, &NEWLINE, &JSON_SCALAR];

pub(crate) const ZERO: ValueCheck = ValueCheck {
    name: "warn_of_zero",
    types: &[DataType::Float64],
    differs: |arguments| {
        arguments[0].as_primitive::<Float64Type>().iter().any(|it| it == Some(0.0))
    },
    warning: "a division by zero or a logarithm of zero gave Infinity or NaN, where PostgreSQL fails; nullif(x, 0) gives NULL in both",
};

/// Takes a number, and the digits to which it is rounded.
pub(crate) const NEAR_HALF: ValueCheck = ValueCheck {
    name: "warn_of_near_half",
    types: &[DataType::Float64, DataType::Float64],
    differs: |arguments| any_scaled(arguments, |it| it.round() != (it * JUST_ABOVE).round()),
    warning: "a double precision was at the border of two results, and may be rounded in another way than in PostgreSQL; cast it to numeric(30, 10) first",
};

pub(crate) const NEAR_WHOLE: ValueCheck = ValueCheck {
    name: "warn_of_near_whole",
    differs: |arguments| {
        any_scaled(arguments, |it| {
            it.fract() != 0.0 && (it / JUST_ABOVE).trunc() != (it * JUST_ABOVE).trunc()
        })
    },
    ..NEAR_HALF
};

pub(crate) const HALF: ValueCheck = ValueCheck {
    name: "warn_of_half",
    differs: |arguments| {
        any_scaled(arguments, |it| (it / JUST_ABOVE).round() != (it * JUST_ABOVE).round())
    },
    ..NEAR_HALF
};

pub(crate) const UPPER_CASE: ValueCheck = ValueCheck {
    name: "warn_of_upper_case",
    types: &[DataType::Utf8],
    differs: |arguments| {
        any_text(arguments, |it| {
            !it.is_ascii() && it.chars().any(|letter| letter.to_uppercase().len() > 1)
        })
    },
    warning: "the case of ß, İ, Σ and ligatures follows Unicode here, and the collation in PostgreSQL; replace them first, as in upper(replace(x, 'ß', 'SS'))",
};

pub(crate) const LOWER_CASE: ValueCheck = ValueCheck {
    name: "warn_of_lower_case",
    differs: |arguments| any_text(arguments, |it| !it.is_ascii() && it.contains(['İ', 'Σ'])),
    ..UPPER_CASE
};

pub(crate) const NEWLINE: ValueCheck = ValueCheck {
    name: "warn_of_newline",
    types: &[DataType::Utf8],
    differs: |arguments| any_text(arguments, |it| it.contains('\n')),
    warning: "a dot in a regular expression matches no newline here; begin the pattern with (?s)",
};

pub(crate) const JSON_SCALAR: ValueCheck = ValueCheck {
    name: "warn_of_json_scalar",
    types: &[DataType::Utf8],
    differs: |arguments| any_text(arguments, |it| !it.trim_start().starts_with(['[', '{'])),
    warning: "a JSON value that is no array has no items here, but is its own first item in PostgreSQL's jsonb; write doc #> '{0}'",
};

/// This factor exceeds the rounding errors of some dozen operations.
const JUST_ABOVE: f64 = 1.0 + 1e-14;

impl ValueCheck {
    pub(crate) fn function(&'static self, warnings: &QueryWarnings) -> Arc<ScalarUDF> {
        let (signatures, warnings) =
            (vec![TypeSignature::Exact(self.types.to_vec())], warnings.clone());
        simple_function(self.name, signatures, self.types[0].clone(), move |arguments| {
            if (self.differs)(arguments) {
                warnings.add(self.warning);
            }
            Ok(Arc::clone(&arguments[0]))
        })
    }
}

fn any_scaled(arguments: &[ArrayRef], test: fn(f64) -> bool) -> bool {
    let [numbers, digits] = [0, 1].map(|at| arguments[at].as_primitive::<Float64Type>().iter());
    let scaled = numbers
        .zip(digits)
        .filter_map(|(number, digits)| Some(number? * 10_f64.powi(digits? as i32)));
    scaled.filter(|it| it.is_finite()).any(test)
}

fn any_text(arguments: &[ArrayRef], test: fn(&str) -> bool) -> bool {
    arguments[0].as_string::<i32>().iter().flatten().any(test)
}
