//! Opens an index. Files that are listed in the manifest and valid remain; all other ranges are
//! gaps.

use super::manifest::{self, KeyManifest, KeyManifestEntry};
use super::memtable::KeyMemtable;
use super::state::{GapReason, IndexFile, KeyIndexState, ObsoleteFile, SectionData};
use super::trust::is_marker;
use super::{IndexContext, KeyIndex, KeyIndexOptions};
use crate::error::{io_error, sync_error};
use crate::{BlockCache, IndexError, IndexMutation, Pphm, build};
use pyralog_env::Disk;
use pyralog_model::Offset;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// Extension of the files of an index.
pub(crate) const FILE_EXTENSION: &str = "pphm";

/// The result of opening an index.
#[derive(Debug)]
pub struct OpenedKeyIndex {
    /// The index. The caller must insert the records after the sealed range.
    pub index: KeyIndex,
    /// Sealed ranges that are not indexed. `plan` returns tasks to build them.
    pub gaps: Vec<Range<Offset>>,
    /// The corrupt files.
    pub damages: Vec<IndexError>,
}

impl KeyIndex {
    /// Opens the index in `dir`. Creates the directory if necessary. `sealed` is the range of
    /// the sealed segments. Parts without a valid file become gaps. Entries in files past the
    /// end of this range are removed durably, and the caller must insert those records again.
    /// `cache` limits the memory for blocks.
    ///
    /// # Errors
    /// I/O errors, or `NewerVersion`. Corrupt files are not an error; they are rebuilt.
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        options: KeyIndexOptions,
        sealed: Range<Offset>,
        cache: &Arc<BlockCache>,
    ) -> Result<OpenedKeyIndex, IndexError> {
        let mutation = options.mutation();
        make_dir(&**disk, dir)?;
        let mut damages = Vec::new();
        let manifest = match KeyManifest::read(&**disk, dir) {
            Ok(manifest) => manifest.filter(|manifest| manifest.source == options.source),
            Err(error) if error.is_corruption() => {
                damages.push(error);
                None
            }
            Err(error) => return Err(error),
        };
        let hash_seed = manifest.as_ref().map_or(options.hash_seed, |known| known.hash_seed);
        let context = IndexContext {
            disk: Arc::clone(disk),
            dir: dir.to_owned(),
            source: options.source,
            hash_seed,
            cache: Arc::clone(cache),
            mutation,
            saved_sequence: Mutex::new(0),
        };
        let listed = manifest.as_ref().map_or(&[][..], |manifest| &manifest.files);
        remove_unlisted_files(&context, listed)?;
        let next_number = manifest.as_ref().map_or(1, |manifest| manifest.next_number);
        let mut state = KeyIndexState::new(KeyMemtable::new(sealed.end), sealed.start, next_number);
        add_sections(&mut state, &context, listed, &sealed, &mut damages)?;
        if manifest.as_ref() == Some(&state.manifest(&context)) {
            state.mark_saved(state.sequence);
        }
        // The log can reuse offsets past the end immediately, so the new manifest must be saved
        // now.
        let is_cut = listed.last().is_some_and(|file| file.range.end > sealed.end);
        if is_cut && !mutation.is(IndexMutation::OpenCutNotSaved) {
            state.manifest(&context).save(state.sequence, &context)?;
            state.mark_saved(state.sequence);
        }
        let gaps = state.gaps();
        let index = KeyIndex { context: Arc::new(context), options, state: Mutex::new(state) };
        Ok(OpenedKeyIndex { index, gaps, damages })
    }
}

pub(super) fn make_dir(disk: &dyn Disk, dir: &Path) -> Result<(), IndexError> {
    if disk.exists(dir).map_err(io_error("cannot access", dir))? {
        return Ok(());
    }
    disk.create_dir_all(dir).map_err(io_error("cannot create", dir))?;
    match dir.parent() {
        Some(parent) => disk.sync_dir(parent).map_err(sync_error(parent)),
        None => Ok(()),
    }
}

/// Deletes index files that are not in the manifest: incomplete files and merged files.
fn remove_unlisted_files(
    context: &IndexContext,
    listed: &[KeyManifestEntry],
) -> Result<(), IndexError> {
    let listed_paths: BTreeSet<PathBuf> =
        listed.iter().map(|file| context.file(file.number, file.base)).collect();
    let entries = context.disk.list(&context.dir).map_err(io_error("cannot list", &context.dir))?;
    for entry in entries {
        let path = context.dir.join(&entry.name);
        let is_used = listed_paths.contains(&path) || is_marker(&entry.name);
        if !entry.is_dir && is_index_file(&entry.name) && !is_used {
            context.disk.remove_file(&path).map_err(io_error("cannot remove", &path))?;
        }
    }
    Ok(())
}

/// True for `….pphm`, `….pphm.new`, `….pphm.run7` and the temporary manifest.
pub(crate) fn is_index_file(name: &str) -> bool {
    let is_temporary = |ending: &str| {
        ending == build::TEMPORARY_EXTENSION
            || ending
                .strip_prefix(build::RUN_EXTENSION)
                .is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let is_file =
        |name: &str| name.rsplit_once('.').is_some_and(|(_, ending)| ending == FILE_EXTENSION);
    name == manifest::TEMPORARY_NAME
        || is_file(name)
        || name.rsplit_once('.').is_some_and(|(file, ending)| is_file(file) && is_temporary(ending))
}

/// Covers the sealed range with the valid files and with gaps between them.
fn add_sections(
    state: &mut KeyIndexState,
    context: &IndexContext,
    listed: &[KeyManifestEntry],
    sealed: &Range<Offset>,
    damages: &mut Vec<IndexError>,
) -> Result<(), IndexError> {
    let mut sections = Vec::new();
    let mut covered = sealed.start;
    for file in listed {
        let path = context.file(file.number, file.base);
        let range = file.range.start.max(covered)..file.range.end.min(sealed.end);
        if range.start >= range.end {
            state.obsolete.push(ObsoleteFile { path, pphm: None, sequence: state.sequence });
            continue;
        }
        let data = match open_file(context, file, &path) {
            Ok(pphm) => SectionData::File(IndexFile { pphm: Arc::new(pphm), number: file.number }),
            Err(error @ IndexError::NewerVersion { .. }) => return Err(error),
            Err(error) => {
                state.obsolete.push(ObsoleteFile { path, pphm: None, sequence: state.sequence });
                damages.push(error.clone());
                SectionData::Gap(GapReason::Corrupt(error))
            }
        };
        if covered < range.start {
            sections.push(
                state.new_section(covered..range.start, SectionData::Gap(GapReason::NotBuilt)),
            );
        }
        covered = range.end;
        sections.push(state.new_section(range, data));
    }
    if covered < sealed.end {
        sections
            .push(state.new_section(covered..sealed.end, SectionData::Gap(GapReason::NotBuilt)));
    }
    state.sections = Arc::new(sections);
    Ok(())
}

/// Opens a file and verifies that it is the file in the manifest.
fn open_file(
    context: &IndexContext,
    file: &KeyManifestEntry,
    path: &Path,
) -> Result<Pphm, IndexError> {
    let pphm = Pphm::open_with_mutation(&context.disk, path, &context.cache, context.mutation)?;
    let metadata = pphm.metadata();
    let own = &metadata.spec.range;
    let matches = metadata.header_crc() == file.header_crc
        && metadata.spec.source == context.source
        && metadata.spec.hash_seed == context.hash_seed
        && own.start <= file.range.start
        && own.end >= file.range.end;
    if matches { Ok(pphm) } else { Err(pphm.corrupt(0, "it is not the file in the manifest")) }
}
