//! Replaces chains of `import public` by direct imports.
//!
//! `prost-reflect` 0.16 follows a public import only if it has met that file before. So it misses the end of a chain, and
//! takes exponential time if many ways lead to one file.

use prost_reflect::prost_types::FileDescriptorProto;
use protox::file::File;
use std::collections::{BTreeMap, BTreeSet};

const STEPS_MAX: usize = 1_000_000;

struct PublicImports<'a> {
    direct: BTreeMap<&'a str, Vec<&'a str>>,
    steps: usize,
}

/// Each file still sees the same types. Only imports of `own` keep public imports, and those have none themselves.
pub(super) fn flatten(imports: &[File], own: &File) -> Result<Vec<File>, String> {
    let direct = imports.iter().map(|file| (file.name(), public_of(file.file_descriptor_proto())));
    let mut public = PublicImports { direct: direct.collect(), steps: 0 };
    let of_own = &own.file_descriptor_proto().dependency;
    let passed_to_own = public.transitive_closure(of_own)?;
    let flatten_one = |file: &File| {
        let proto = file.file_descriptor_proto();
        let mut added = public.transitive_closure(&proto.dependency)?;
        if added.is_empty() && proto.public_dependency.is_empty() {
            return Ok(file.clone());
        }
        let name = [file.name().to_owned()];
        let passed_on = match of_own.contains(&name[0]) && !passed_to_own.contains(file.name()) {
            true => public.transitive_closure(&name)?,
            false => BTreeSet::new(),
        };
        let mut proto = proto.clone();
        proto.dependency.iter().for_each(|it| _ = added.remove(it.as_str()));
        proto.dependency.extend(added.into_iter().map(str::to_owned));
        let numbered = proto.dependency.iter().zip(0..);
        proto.public_dependency =
            numbered.filter(|(it, _)| passed_on.contains(it.as_str())).map(|it| it.1).collect();
        Ok(proto.into())
    };
    imports.iter().map(flatten_one).collect()
}

fn public_of(file: &FileDescriptorProto) -> Vec<&str> {
    let path = |index: &i32| Some(file.dependency.get(usize::try_from(*index).ok()?)?.as_str());
    file.public_dependency.iter().filter_map(path).collect()
}

impl<'a> PublicImports<'a> {
    /// All files that these pass on to their importers.
    fn transitive_closure(&mut self, paths: &[String]) -> Result<BTreeSet<&'a str>, String> {
        let mut all = BTreeSet::new();
        // The compiler also follows each import alone, so the steps limit its time too.
        for path in paths {
            let (mut open, mut found) = (vec![path.as_str()], BTreeSet::new());
            while let Some(next) = open.pop() {
                let direct = self.direct.get(next).map_or(&[][..], Vec::as_slice);
                self.steps += direct.len();
                if self.steps > STEPS_MAX {
                    return Err("it has too many public imports; use plain ones".to_owned());
                }
                for &path in direct.iter().filter(|it| found.insert(**it)) {
                    open.push(path);
                }
            }
            all.extend(found);
        }
        Ok(all)
    }
}
