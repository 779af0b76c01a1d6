//! Prints a file: its kind and header, its rows with damage between them, and a summary.
//!
//! JSON is written row by row, since a segment may have millions of rows. A table is buffered to
//! determine its column widths, and therefore has a row limit.

use super::field_value::FieldList;
use crate::inspect::arguments::{InspectArguments, InspectFormat};
use pyralog_model::Corruption;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use serde_json::json;
use std::io::{BufWriter, Write};
use std::path::Path;

/// Default row limit of a table.
const TABLE_ROWS: u64 = 100;

pub struct InspectOutput {
    format: InspectFormat,
    limit: u64,
    files: u64,
    out: BufWriter<Box<dyn Write>>,
}

pub struct FileReport<'a> {
    output: &'a mut InspectOutput,
    rows: Vec<FieldList>,
    written: u64,
    skipped: u64,
    damages: Vec<Corruption>,
}

impl InspectOutput {
    pub fn begin(arguments: &InspectArguments) -> Result<InspectOutput, Failure> {
        let format = arguments.format;
        let most = if format == InspectFormat::Table { TABLE_ROWS } else { u64::MAX };
        let out = BufWriter::with_capacity(64 << 10, output::data_writer());
        let limit = arguments.limit.unwrap_or(most);
        let mut output = InspectOutput { format, limit, files: 0, out };
        if format == InspectFormat::Json {
            write!(output.out, "[")?;
        }
        Ok(output)
    }

    /// Starts a file with its kind and the fields of its header.
    pub fn begin_file(
        &mut self,
        path: &Path,
        description: &'static str,
        header: FieldList,
    ) -> Result<FileReport<'_>, Failure> {
        let name = path.display().to_string();
        self.write_separator()?;
        match self.format {
            InspectFormat::Table => {
                writeln!(self.out, "{name}: {description}")?;
                for (name, text) in header.table_fields() {
                    writeln!(self.out, "  {name:16} {}", output::escape_control(text))?;
                }
            }
            InspectFormat::Json => {
                let (name, description) = (json!(name), json!(description));
                write!(self.out, "{{\"file\":{name},\"what\":{description},\"header\":")?;
                write!(self.out, "{},\"rows\":[", to_json(&header)?)?;
            }
            InspectFormat::Ndjson => {
                let line = FieldList::default().with("file", name).with("what", description);
                self.write_line("file", line.with_all(header))?;
            }
        }
        Ok(FileReport {
            output: self,
            rows: Vec::new(),
            written: 0,
            skipped: 0,
            damages: Vec::new(),
        })
    }

    /// Reports a file that could not be read.
    pub fn write_error(&mut self, path: &Path, failure: &Failure) -> Result<(), Failure> {
        let fields = FieldList::default()
            .with("file", path.display().to_string())
            .with("error", failure.to_string());
        match self.format {
            InspectFormat::Table => Ok(()),
            InspectFormat::Json => {
                self.write_separator()?;
                Ok(write!(self.out, "{}", to_json(&fields)?)?)
            }
            InspectFormat::Ndjson => self.write_line("error", fields),
        }
    }

    pub fn end(mut self) -> Result<(), Failure> {
        if self.format == InspectFormat::Json {
            writeln!(self.out, "]")?;
        }
        Ok(self.out.flush()?)
    }

    fn write_separator(&mut self) -> Result<(), Failure> {
        match self.format {
            InspectFormat::Table if self.files > 0 => writeln!(self.out)?,
            InspectFormat::Json if self.files > 0 => write!(self.out, ",")?,
            _ => {}
        }
        self.files += 1;
        Ok(())
    }

    fn write_line(&mut self, kind: &'static str, fields: FieldList) -> Result<(), Failure> {
        let text = to_json(&FieldList::default().with("type", kind).with_all(fields))?;
        Ok(writeln!(self.out, "{text}")?)
    }
}

impl FileReport<'_> {
    /// Adds a row. All rows of a file have the same fields. The last field is the state.
    pub fn row(&mut self, kind: &'static str, fields: FieldList) -> Result<(), Failure> {
        if self.written + self.rows.len() as u64 >= self.output.limit {
            self.skipped += 1;
            return Ok(());
        }
        self.write_row(kind, fields)
    }

    /// Adds a damaged place at its position between the rows.
    pub fn damage(&mut self, damage: &Corruption) -> Result<(), Failure> {
        let Corruption { position, end, expected, found } = damage;
        let state = format!("DAMAGED to byte {end}: expected {expected}, found {found}");
        self.damages.push(damage.clone());
        if self.output.format == InspectFormat::Table {
            let fields = FieldList::default().with("position", *position).with("state", state);
            self.rows.push(fields);
            return Ok(());
        }
        if self.output.format == InspectFormat::Ndjson {
            let fields = FieldList::default()
                .with("position", *position)
                .with("end", *end)
                .with("expected", expected.as_str())
                .with("found", found.as_str());
            self.output.write_line("damage", fields)?;
        }
        Ok(())
    }

    fn write_row(&mut self, kind: &'static str, fields: FieldList) -> Result<(), Failure> {
        match self.output.format {
            InspectFormat::Table => self.rows.push(fields),
            InspectFormat::Json => {
                let comma = if self.written > 0 { "," } else { "" };
                write!(self.output.out, "{comma}{}", to_json(&fields)?)?;
                self.written += 1;
            }
            InspectFormat::Ndjson => {
                self.output.write_line(kind, fields)?;
                self.written += 1;
            }
        }
        Ok(())
    }

    /// Ends the file. Returns the number of damaged places.
    pub fn end(mut self, summary: FieldList) -> Result<u64, Failure> {
        let damages = self.damages.len() as u64;
        let summary = summary.with("damaged_places", damages);
        match self.output.format {
            InspectFormat::Table => {
                self.write_table()?;
                let parts: Vec<String> = summary
                    .table_fields()
                    .map(|(name, text)| format!("{} {text}", name.replace('_', " ")))
                    .collect();
                writeln!(self.output.out, "{}", parts.join(", "))?;
            }
            InspectFormat::Json => {
                let damages = serde_json::to_string(&self.damages).map_err(Failure::failed)?;
                let summary = to_json(&summary)?;
                write!(self.output.out, "],\"damage\":{damages},\"summary\":{summary}}}")?;
            }
            InspectFormat::Ndjson => self.output.write_line("summary", summary)?,
        }
        Ok(damages)
    }

    /// Prints the buffered rows as a table. The row with the most fields determines the columns;
    /// damage has only a position and a state.
    fn write_table(&mut self) -> Result<(), Failure> {
        let rows = std::mem::take(&mut self.rows);
        let widest = rows.iter().max_by_key(|row| row.count());
        let Some(widest) = widest else { return Ok(()) };
        let mut header: Vec<&str> = widest.table_fields().map(|(name, _)| name).collect();
        if !self.damages.is_empty() && !header.contains(&"state") {
            header.push("state");
        }
        if !self.damages.is_empty() && !header.contains(&"position") {
            header.insert(0, "position");
        }
        let is_number = |index: &usize| rows.iter().all(|row| row.is_number(header[*index]));
        let right: Vec<usize> = (0..header.len()).filter(is_number).collect();
        let cells = rows.iter().map(|row| {
            let text = |name: &&str| {
                row.table_fields()
                    .find(|(of, _)| of == name)
                    .map_or("", |(_, text)| text)
                    .to_owned()
            };
            header.iter().map(text).collect()
        });
        let table = output::table(&header, &right, cells);
        writeln!(self.output.out)?;
        for line in table.lines() {
            writeln!(self.output.out, "{}", line.trim_end())?;
        }
        if self.skipped > 0 {
            writeln!(
                self.output.out,
                "… and {} more rows; use --limit N to show more",
                self.skipped
            )?;
        }
        Ok(writeln!(self.output.out)?)
    }
}

fn to_json(fields: &FieldList) -> Result<String, Failure> {
    serde_json::to_string(fields).map_err(Failure::failed)
}
