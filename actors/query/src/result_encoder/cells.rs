//! Encodes one column of a batch, cell by cell.
//!
//! | type | JSON | CSV |
//! |---|---|---|
//! | signed integers, and unsigned ones of up to 32 bits | number | digits |
//! | unsigned integers of 64 bits (Scarab ids) | digits in quotes, because many JSON parsers round them | digits |
//! | floats | number; `"NaN"`, `"inf"`, `"-inf"` | digits; `NaN`, `inf`, `-inf` |
//! | decimals | digits in quotes, for the same reason | digits |
//! | dates, times, timestamps | ISO 8601, with `Z` or an offset only if the type has a zone | the same |
//! | text | text | text |
//! | bytes | text if they are UTF-8, else `{"base64": …}` | the same |
//! | lists | array | the JSON |
//! | structs, maps | object | the JSON |
//! | NULL | `null` | nothing |
//!
//! All other types are written as the text that Arrow displays.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::{DataType, Float16Type, Float32Type, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use pyralog_model::{ApiError, ErrorCode};
use std::fmt;
use std::io::Write;
use std::ops::Range;

/// One column that can be encoded.
pub struct Cells<'a> {
    array: &'a dyn Array,
    kind: CellKind<'a>,
}

impl<'a> Cells<'a> {
    /// Prepares a column.
    ///
    /// # Errors
    /// `query-failed` for a type that Arrow cannot display.
    pub fn of(array: &'a dyn Array) -> Result<Cells<'a>, ApiError> {
        let kind = cell_kind(array).map_err(display_error)?;
        Ok(Cells { array, kind })
    }

    /// Writes the cell of a row as JSON.
    pub fn write_json(&self, out: &mut Vec<u8>, row: usize) -> Result<(), ApiError> {
        if self.array.is_null(row) {
            out.extend_from_slice(b"null");
            return Ok(());
        }
        match &self.kind {
            CellKind::Null => out.extend_from_slice(b"null"),
            CellKind::Float(display, is_finite) if !is_finite(row) => {
                out.push(b'"');
                write_displayed(out, display, row)?;
                out.push(b'"');
            }
            CellKind::Bare(display) | CellKind::Float(display, _) => {
                write_displayed(out, display, row)?
            }
            CellKind::Quoted(display) => {
                json_text(out, &display.value(row).try_to_string().map_err(display_error)?);
            }
            CellKind::Text(text) => json_text(out, text(row)),
            CellKind::Bytes(bytes) => json_bytes(out, bytes(row)),
            CellKind::List(range, items) => {
                out.push(b'[');
                for (index, row) in range(row).enumerate() {
                    comma(out, index);
                    items.write_json(out, row)?;
                }
                out.push(b']');
            }
            CellKind::Struct(fields) => {
                out.push(b'{');
                for (index, (name, cells)) in fields.iter().enumerate() {
                    comma(out, index);
                    json_text(out, name);
                    out.push(b':');
                    cells.write_json(out, row)?;
                }
                out.push(b'}');
            }
            CellKind::Map(range, keys, values) => {
                out.push(b'{');
                for (index, row) in range(row).enumerate() {
                    comma(out, index);
                    json_text(out, &keys.unquoted(row)?);
                    out.push(b':');
                    values.write_json(out, row)?;
                }
                out.push(b'}');
            }
            CellKind::Dictionary(keys, values) => values.write_json(out, keys[row])?,
        }
        Ok(())
    }

    /// Writes the cell of a row as a CSV field.
    pub fn write_csv(&self, out: &mut Vec<u8>, row: usize) -> Result<(), ApiError> {
        if self.array.is_null(row) {
            return Ok(());
        }
        match &self.kind {
            CellKind::Null => {}
            CellKind::Bare(display) | CellKind::Float(display, _) => {
                write_displayed(out, display, row)?
            }
            CellKind::Text(text) => write_csv_text(out, text(row)),
            CellKind::Dictionary(keys, values) => values.write_csv(out, keys[row])?,
            _ => write_csv_text(out, &self.unquoted(row)?),
        }
        Ok(())
    }

    /// Writes the cell of a row as a CSV field that is no formula.
    pub fn write_for_spreadsheet(&self, out: &mut Vec<u8>, row: usize) -> Result<(), ApiError> {
        let text = match &self.kind {
            _ if self.array.is_null(row) => return Ok(()),
            CellKind::Null => return Ok(()),
            CellKind::Dictionary(keys, values) => {
                return values.write_for_spreadsheet(out, keys[row]);
            }
            CellKind::Bare(display) | CellKind::Float(display, _) => {
                display.value(row).try_to_string().map_err(display_error)?
            }
            _ => self.unquoted(row)?,
        };
        out.extend_from_slice(pyralog_text::spreadsheet::field(&text).as_bytes());
        Ok(())
    }

    /// The text of a cell without quotes, for a CSV field or the key of a map.
    fn unquoted(&self, row: usize) -> Result<String, ApiError> {
        if let CellKind::Bytes(bytes) = &self.kind
            && let Ok(text) = std::str::from_utf8(bytes(row))
        {
            return Ok(text.to_owned());
        }
        match &self.kind {
            CellKind::Text(text) => Ok(text(row).to_owned()),
            CellKind::Quoted(display) => display.value(row).try_to_string().map_err(display_error),
            _ => {
                let mut json = Vec::new();
                self.write_json(&mut json, row)?;
                Ok(String::from_utf8(json).expect("JSON is UTF-8"))
            }
        }
    }
}

/// The JSON of each value that is not NULL.
///
/// # Errors
/// `query-failed` for a value that cannot be displayed.
pub fn json_texts(array: &dyn Array) -> Result<StringArray, ApiError> {
    let cells = Cells::of(array)?;
    let text = |row| {
        let mut json = Vec::new();
        cells.write_json(&mut json, row).map(|()| String::from_utf8(json).expect("JSON is UTF-8"))
    };
    (0..array.len()).map(|row| array.is_valid(row).then(|| text(row)).transpose()).collect()
}

fn write_displayed(
    out: &mut Vec<u8>,
    display: &ArrayFormatter,
    row: usize,
) -> Result<(), ApiError> {
    display.value(row).write(&mut Utf8Writer(out)).map_err(display_error)
}

/// Lets formatted text be written to a vector of bytes.
struct Utf8Writer<'a>(&'a mut Vec<u8>);

impl fmt::Write for Utf8Writer<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.extend_from_slice(text.as_bytes());
        Ok(())
    }
}

fn comma(out: &mut Vec<u8>, index: usize) {
    if index > 0 {
        out.push(b',');
    }
}

fn json_text(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("text is written to memory");
}

fn json_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => json_text(out, text),
        Err(_) => write!(out, "{{\"base64\":\"{}\"}}", STANDARD.encode(bytes))
            .expect("bytes are written to memory"),
    }
}

/// Writes a text as a CSV field. The field is quoted if it contains a separator, or if it is
/// empty: an empty field without quotes is NULL.
pub fn write_csv_text(out: &mut Vec<u8>, text: &str) {
    let is_bare = !text.is_empty() && !text.contains(['"', ',', '\r', '\n']);
    if is_bare {
        return out.extend_from_slice(text.as_bytes());
    }
    out.push(b'"');
    for (index, piece) in text.split('"').enumerate() {
        out.extend_from_slice(if index == 0 { "" } else { "\"\"" }.as_bytes());
        out.extend_from_slice(piece.as_bytes());
    }
    out.push(b'"');
}

fn display_error(error: ArrowError) -> ApiError {
    let message = format!("a value of the result cannot be displayed: {error}");
    ApiError::new(ErrorCode::QueryFailed, message)
}

/// How the cells of a column are encoded.
pub enum CellKind<'a> {
    Null,
    /// Numbers and booleans: as displayed, in both formats.
    Bare(ArrayFormatter<'a>),
    /// As displayed. JSON puts it in quotes.
    Quoted(ArrayFormatter<'a>),
    /// As displayed. JSON puts it in quotes if the value is not finite.
    Float(ArrayFormatter<'a>, Box<dyn Fn(usize) -> bool + 'a>),
    Text(Box<dyn Fn(usize) -> &'a str + 'a>),
    Bytes(Box<dyn Fn(usize) -> &'a [u8] + 'a>),
    List(Box<dyn Fn(usize) -> Range<usize> + 'a>, Box<Cells<'a>>),
    /// The names of the fields and their cells.
    Struct(Vec<(&'a str, Cells<'a>)>),
    /// The range of entries of a row, then all keys and values.
    Map(Box<dyn Fn(usize) -> Range<usize> + 'a>, Box<Cells<'a>>, Box<Cells<'a>>),
    /// For each row the index of its value.
    Dictionary(Vec<usize>, Box<Cells<'a>>),
}

/// Values that cannot be displayed are errors.
const DISPLAY: FormatOptions = FormatOptions::new().with_display_error(false);

/// Chooses how a column is encoded.
pub fn cell_kind(array: &dyn Array) -> Result<CellKind<'_>, ArrowError> {
    let display = || ArrayFormatter::try_new(array, &DISPLAY);
    Ok(match array.data_type() {
        DataType::Null => CellKind::Null,
        kind if kind.is_floating() => CellKind::Float(display()?, finiteness(array)),
        DataType::UInt64 => CellKind::Quoted(display()?),
        kind if kind.is_integer() => CellKind::Bare(display()?),
        DataType::Boolean => CellKind::Bare(display()?),
        DataType::Utf8 => text(array.as_string::<i32>(), |array, row| array.value(row)),
        DataType::LargeUtf8 => text(array.as_string::<i64>(), |array, row| array.value(row)),
        DataType::Utf8View => text(array.as_string_view(), |array, row| array.value(row)),
        DataType::Binary => bytes(array.as_binary::<i32>(), |array, row| array.value(row)),
        DataType::LargeBinary => bytes(array.as_binary::<i64>(), |array, row| array.value(row)),
        DataType::BinaryView => bytes(array.as_binary_view(), |array, row| array.value(row)),
        DataType::FixedSizeBinary(_) => {
            bytes(array.as_fixed_size_binary(), |array, row| array.value(row))
        }
        DataType::List(_) => {
            let lists = array.as_list::<i32>();
            list(lists.values(), move |row| item_range(lists.value_offsets(), row))?
        }
        DataType::LargeList(_) => {
            let lists = array.as_list::<i64>();
            list(lists.values(), move |row| item_range(lists.value_offsets(), row))?
        }
        DataType::FixedSizeList(_, _) => {
            let lists = array.as_fixed_size_list();
            let length = to_usize(lists.value_length());
            list(lists.values(), move |row| {
                let begin = to_usize(lists.value_offset(row));
                begin..begin + length
            })?
        }
        DataType::Struct(fields) => {
            let columns = fields.iter().zip(array.as_struct().columns());
            let named = columns.map(|(field, column)| Ok((field.name().as_str(), nested(column)?)));
            CellKind::Struct(named.collect::<Result<_, ArrowError>>()?)
        }
        DataType::Map(_, _) => {
            let maps = array.as_map();
            let range = move |row| item_range(maps.value_offsets(), row);
            let (keys, values) = (nested(maps.keys())?, nested(maps.values())?);
            CellKind::Map(Box::new(range), Box::new(keys), Box::new(values))
        }
        DataType::Dictionary(_, _) => {
            let dictionary = array.as_any_dictionary();
            let keys = dictionary.normalized_keys();
            CellKind::Dictionary(keys, Box::new(nested(dictionary.values())?))
        }
        _ => CellKind::Quoted(display()?),
    })
}

fn nested(array: &ArrayRef) -> Result<Cells<'_>, ArrowError> {
    Ok(Cells { array, kind: cell_kind(array)? })
}

fn text<'a, A>(array: &'a A, value: impl Fn(&'a A, usize) -> &'a str + 'a) -> CellKind<'a> {
    CellKind::Text(Box::new(move |row| value(array, row)))
}

fn bytes<'a, A>(array: &'a A, value: impl Fn(&'a A, usize) -> &'a [u8] + 'a) -> CellKind<'a> {
    CellKind::Bytes(Box::new(move |row| value(array, row)))
}

fn list<'a>(
    items: &'a ArrayRef,
    range: impl Fn(usize) -> Range<usize> + 'a,
) -> Result<CellKind<'a>, ArrowError> {
    Ok(CellKind::List(Box::new(range), Box::new(nested(items)?)))
}

fn finiteness<'a>(array: &'a dyn Array) -> Box<dyn Fn(usize) -> bool + 'a> {
    match array.data_type() {
        DataType::Float16 => {
            let floats = array.as_primitive::<Float16Type>();
            Box::new(|row| floats.value(row).is_finite())
        }
        DataType::Float32 => {
            let floats = array.as_primitive::<Float32Type>();
            Box::new(|row| floats.value(row).is_finite())
        }
        _ => {
            let floats = array.as_primitive::<Float64Type>();
            Box::new(|row| floats.value(row).is_finite())
        }
    }
}

/// The range of items of a row.
fn item_range<O: Copy + TryInto<usize>>(offsets: &[O], row: usize) -> Range<usize> {
    to_usize(offsets[row])..to_usize(offsets[row + 1])
}

/// Arrow's offsets are never negative.
fn to_usize<O: TryInto<usize>>(offset: O) -> usize {
    offset.try_into().unwrap_or(0)
}
