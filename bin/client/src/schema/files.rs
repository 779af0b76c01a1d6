//! Reads a schema file, and the files that it imports.

use crate::flags::ApiFlags;
use clap::Args;
use pyralog_api::{ReferenceDocument, SchemaDocument};
use pyralog_schemas::{SchemaFormat, is_builtin_import, protobuf_imports};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::text_file::read_text;
use std::path::{Path, PathBuf};

/// The registry takes 1 MiB of UTF-8, and a file may be in UTF-16.
const FILE_BYTES_MAX: u64 = 2 << 20;
const IMPORTS_DEPTH_MAX: usize = 50;

#[derive(Debug, Args)]
pub struct SchemaFileArguments {
    /// The subject; that of a log's values is LOG-value
    pub(super) subject: String,
    /// A file with the ending .avsc, .proto or .json
    file: PathBuf,
    /// avro, protobuf or json [default: by the ending of the file]
    #[arg(long = "type", value_name = "FORMAT")]
    schema_type: Option<SchemaFormat>,
    /// Where imports of Protobuf are; may be repeated [default: the folder of the file, and those above it]
    #[arg(short = 'I', long = "import-path", value_name = "FOLDER")]
    import_paths: Vec<PathBuf>,
    /// A registered schema that the file uses under this name; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    references: Vec<ReferenceDocument>,
    #[command(flatten)]
    pub(super) api: ApiFlags,
}

/// A file with its subject. That of an import is its path, as the serializers have it.
pub(super) struct SchemaFile {
    pub(super) subject: String,
    pub(super) path: PathBuf,
    format: SchemaFormat,
    text: String,
    given: Vec<ReferenceDocument>,
    /// The positions of its imports among all files.
    imports: Vec<usize>,
}

impl SchemaFileArguments {
    /// Each file comes after its imports.
    pub(super) fn read(&self) -> Result<Vec<SchemaFile>, Failure> {
        let mut files = Vec::new();
        self.read_file(&self.subject, &self.file, self.schema_type, &mut Vec::new(), &mut files)?;
        Ok(files)
    }

    fn read_file(
        &self,
        subject: &str,
        path: &Path,
        format: Option<SchemaFormat>,
        importers: &mut Vec<String>,
        files: &mut Vec<SchemaFile>,
    ) -> Result<(), Failure> {
        let failed = |cause: String| Failure::failed(format!("{}: {cause}", path.display()));
        if importers.len() > IMPORTS_DEPTH_MAX || importers.iter().any(|it| it == subject) {
            return Err(failed(format!(
                "it imports itself, or is imported over more than {IMPORTS_DEPTH_MAX} files"
            )));
        } else if path.metadata().is_ok_and(|it| it.len() > FILE_BYTES_MAX) {
            return Err(failed("a schema has at most 1 MiB".to_owned()));
        }
        let text = read_text(path).map_err(|error| {
            failed(format!("{error}{}", invalid_position(path).unwrap_or_default()))
        })?;
        let format = format.map_or_else(|| format_of(path, &text), Ok)?;
        let (mut given, mut imports) = (self.references.clone(), Vec::new());
        if format == SchemaFormat::Protobuf {
            let names = protobuf_imports(&text).map_err(failed)?;
            given.retain(|it| names.contains(&it.name));
            importers.push(subject.to_owned());
            for name in names
                .iter()
                .filter(|name| !is_builtin_import(name) && given.iter().all(|it| it.name != **name))
            {
                if files.iter().all(|it| it.subject != *name) {
                    let missing = || {
                        failed(format!("its import {name:?} is not found"))
                            .help("name its folder with -I")
                    };
                    self.read_file(
                        name,
                        &self.find(name).ok_or_else(missing)?,
                        Some(format),
                        importers,
                        files,
                    )?;
                }
                imports.extend(files.iter().position(|it| it.subject == *name));
            }
            importers.pop();
        }
        files.push(SchemaFile {
            subject: subject.to_owned(),
            path: path.to_owned(),
            format,
            text,
            given,
            imports,
        });
        Ok(())
    }

    /// An import cannot leave the folder in which it is searched.
    fn find(&self, import: &str) -> Option<PathBuf> {
        let own = std::path::absolute(&self.file).ok()?;
        let above = own.ancestors().skip(1).filter(|_| self.import_paths.is_empty());
        let is_inside =
            Path::new(import).components().all(|it| matches!(it, std::path::Component::Normal(_)));
        self.import_paths
            .iter()
            .map(PathBuf::as_path)
            .chain(above)
            .map(|folder| folder.join(import))
            .find(|it| is_inside && it.is_file())
    }
}

impl SchemaFile {
    /// `earlier` has the answers of the registry for the files before this one.
    pub(super) fn request(&self, earlier: &[SchemaDocument]) -> SchemaDocument {
        let reference = |position: &usize| {
            let SchemaDocument { subject, version, .. } = &earlier[*position];
            Some(ReferenceDocument {
                name: subject.clone()?,
                subject: subject.clone()?,
                version: (*version)?,
            })
        };
        SchemaDocument {
            schema_type: Some(self.format.to_string()),
            references: Some(
                self.imports.iter().filter_map(reference).chain(self.given.clone()).collect(),
            ),
            schema: self.text.clone(),
            ..SchemaDocument::default()
        }
    }

    pub(super) fn explain(&self, failure: Failure) -> Failure {
        failure.map_message(|message| format!("{}: {message}", self.path.display()))
    }
}

/// Where a file stops being UTF-8.
fn invalid_position(path: &Path) -> Option<String> {
    let bytes = std::fs::read(path).ok()?;
    let valid = bytes.utf8_chunks().next().filter(|it| !it.invalid().is_empty())?.valid();
    let column = valid.rsplit('\n').next()?.chars().count() + 1;
    Some(format!(" (line {} column {column})", valid.matches('\n').count() + 1))
}

/// Avro schemas are often saved as `.json`.
fn format_of(path: &Path, text: &str) -> Result<SchemaFormat, Failure> {
    let is_record = || text.parse::<serde_json::Value>().is_ok_and(|json| json["type"] == "record");
    match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("proto") => Ok(SchemaFormat::Protobuf),
        Some("avsc") => Ok(SchemaFormat::Avro),
        Some("json") => Ok(if is_record() { SchemaFormat::Avro } else { SchemaFormat::Json }),
        _ => Err(Failure::new(
            FailureStatus::Usage,
            format!("the ending of {} is not .avsc, .proto or .json", path.display()),
        )
        .help("add --type avro, --type protobuf or --type json")),
    }
}

fn parse_reference(text: &str) -> Result<ReferenceDocument, String> {
    let (name, target) =
        text.rsplit_once('=').ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let numbered = target
        .rsplit_once(':')
        .and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version) = numbered.unwrap_or((target, -1));
    Ok(ReferenceDocument { name: name.to_owned(), subject: subject.to_owned(), version })
}
