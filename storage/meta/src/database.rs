//! A redb file that is created atomically and checked when it is opened.
//!
//! A new database is created under the name `<name>.new`, synced and renamed, and its directory
//! is synced. So a file with its final name was complete at some time. If it is incomplete, it
//! is corrupt and never replaced by a new one. Existing files are rewritten before they are
//! trusted; see `rewrite`.

use crate::MetaError;
use crate::backend::{DiskBackend, DiskErrors};
use crate::copy_on_write::CopyOnWriteFile;
use crate::rewrite::{checked_len, remove_temporary_file, rewrite, temporary_path};
use pyralog_env::{Disk, DiskFile};
use redb::{ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Small, because the data is only read at start.
const CACHE_BYTES: usize = 1 << 20;

/// A single row with the kind of data and its format version.
const FORMAT: TableDefinition<'static, &str, u64> = TableDefinition::new("format");

/// Describes the content of a file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DatabaseSchema {
    /// The key of the format row. It prevents opening a file as another kind.
    pub(crate) kind: &'static str,
    /// The format version.
    pub(crate) format: u64,
    /// Creates the tables, so that readers always find them.
    pub(crate) tables: fn(&WriteTransaction) -> Result<(), redb::Error>,
}

/// An open redb file.
#[derive(Debug)]
pub(crate) struct Database {
    redb: redb::Database,
    file: Arc<dyn DiskFile>,
    errors: Arc<DiskErrors>,
    path: PathBuf,
}

impl Database {
    pub(crate) fn open(
        disk: &dyn Disk,
        path: &Path,
        schema: DatabaseSchema,
    ) -> Result<Database, MetaError> {
        match disk.exists(path).map_err(MetaError::disk("look for", path))? {
            true => rewrite(disk, path)?,
            false => create(disk, path, schema)?,
        }
        // Also necessary for existing files: the process may have been killed between the
        // rename and the sync.
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let dir = parent.unwrap_or(Path::new("."));
        disk.sync_dir(dir).map_err(MetaError::sync(dir))?;

        let file = disk.open(path).map_err(MetaError::disk("open", path))?;
        Database::open_file(file, path)?.check_format(schema)
    }

    /// Opens an existing database without changing the file. Changes are only made in memory.
    pub(crate) fn open_read_only(
        disk: &dyn Disk,
        path: &Path,
        schema: DatabaseSchema,
    ) -> Result<Database, MetaError> {
        let file = disk.open(path).map_err(MetaError::disk("open", path))?;
        checked_len(&*file, path)?;
        let copy = CopyOnWriteFile::new(file).map_err(MetaError::disk("measure", path))?;
        Database::open_file(Arc::new(copy), path)?.check_format(schema)
    }

    /// Reopens the file after a write that found the disk full, because redb then rejects all
    /// operations. No sync has failed, so the content of the file is valid. The same file
    /// handle is used, so that errors of earlier writes are still reported.
    pub(crate) fn reopen(self) -> Result<Database, MetaError> {
        let Database { redb, file, errors, path } = self;
        drop(redb);
        // Dropping the database may write, so check for errors afterwards.
        if !errors.is_only_disk_full() {
            return Err(MetaError::DiskFailed { path });
        }
        let database = Database::open_file(Arc::clone(&file), &path)?;
        // The write that found the disk full may be partly in the file without having been
        // synced.
        file.sync_all().map_err(MetaError::sync(&path))?;
        Ok(database)
    }

    fn open_file(file: Arc<dyn DiskFile>, path: &Path) -> Result<Database, MetaError> {
        let mut builder = redb::Builder::new();
        // Without this check, redb panics later if the file is corrupt.
        builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
        let errors = Arc::new(DiskErrors::default());
        let backend = DiskBackend { file: Arc::clone(&file), errors: Arc::clone(&errors) };
        match builder.create_with_backend(backend) {
            Ok(redb) => Ok(Database { redb, file, errors, path: path.to_owned() }),
            Err(error) => Err(classify(path, &errors, error.into())),
        }
    }

    /// Checks that the file contains data of this kind in the supported format.
    fn check_format(self, schema: DatabaseSchema) -> Result<Database, MetaError> {
        let found = self.read(|transaction| {
            let table = transaction.open_table(FORMAT)?;
            Ok(table.get(schema.kind)?.map(|row| row.value()))
        })?;
        match found {
            Some(format) if format == schema.format => Ok(self),
            Some(found) => {
                Err(MetaError::Version { path: self.path.clone(), found, known: schema.format })
            }
            None => Err(MetaError::corrupt(&self.path, format!("it contains no {}", schema.kind))),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn read<T>(
        &self,
        body: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, MetaError> {
        let run = || body(&self.redb.begin_read()?);
        run().map_err(|error| classify(&self.path, &self.errors, error))
    }

    /// Runs `body` in a transaction. The changes are durable if this returns `Ok`. After an
    /// error nothing has changed, unless the disk failed during the commit.
    pub(crate) fn write<T>(
        &self,
        body: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, MetaError> {
        let always = |transaction: &WriteTransaction| body(transaction).map(Ok::<T, Infallible>);
        self.write_if(always).map(|Ok(value)| value)
    }

    /// Like `write`, but `body` can return an inner error to abort the transaction.
    pub(crate) fn write_if<T, Abort>(
        &self,
        body: impl FnOnce(&WriteTransaction) -> Result<Result<T, Abort>, redb::Error>,
    ) -> Result<Result<T, Abort>, MetaError> {
        let run = || {
            let mut transaction = self.redb.begin_write()?;
            transaction.set_durability(redb::Durability::Immediate)?;
            let outcome = body(&transaction)?;
            match outcome {
                Ok(_) => transaction.commit()?,
                Err(_) => transaction.abort()?,
            }
            Ok(outcome)
        };
        run().map_err(|error| classify(&self.path, &self.errors, error))
    }
}

/// Writes the format row and creates missing tables.
fn write_format(transaction: &WriteTransaction, schema: DatabaseSchema) -> Result<(), redb::Error> {
    transaction.open_table(FORMAT)?.insert(schema.kind, schema.format)?;
    (schema.tables)(transaction)
}

/// Creates the file under a temporary name and renames it.
fn create(disk: &dyn Disk, path: &Path, schema: DatabaseSchema) -> Result<(), MetaError> {
    let new = temporary_path(path);
    remove_temporary_file(disk, &new)?;
    let file = disk.create(&new).map_err(MetaError::disk("create", &new))?;
    let database = Database::open_file(Arc::clone(&file), &new)?;
    database.write(|transaction| write_format(transaction, schema))?;
    // Closing the database also writes, so it must precede the sync.
    drop(database);
    file.sync_all().map_err(MetaError::sync(&new))?;
    disk.rename(&new, path).map_err(MetaError::disk("rename", &new))
}

fn classify(path: &Path, errors: &DiskErrors, error: redb::Error) -> MetaError {
    match error {
        redb::Error::Corrupted(what) => MetaError::corrupt(path, what),
        redb::Error::TableTypeMismatch { .. } | redb::Error::TableDoesNotExist(_) => {
            MetaError::corrupt(path, error.to_string())
        }
        // redb reports this for files that are not redb databases.
        redb::Error::Io(source) if source.kind() == std::io::ErrorKind::InvalidData => {
            MetaError::corrupt(path, source.to_string())
        }
        _ if errors.is_only_disk_full() => MetaError::disk_full(path),
        error => MetaError::Database { path: path.to_owned(), source: Box::new(error) },
    }
}
