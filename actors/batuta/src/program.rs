//! A compiled program. Machines only read it, so they can share it.

use crate::code::FunctionCode;
use crate::compiler::SPECIAL_FORMS;
use crate::declarations::Declarations;
use crate::machine::meter::MachineLimits;
use crate::reader::DEFAULT_NAMESPACE;
use crate::source::{ProgramSource, SourceDiagnostic, SourceMap, Span};
use crate::value::Value;
use crate::{loader, natives};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, LazyLock, OnceLock};

/// The prefix of the names of the prelude and of the native functions.
pub(crate) const CORE: &str = "core/";

static PRELUDE: LazyLock<Program> = LazyLock::new(loader::load_prelude);

/// The functions, definitions and declarations of some source files.
///
/// Compiling evaluates all definitions that have no effect. The remaining forms are the
/// [top level](Program::top_level), which the host runs once.
#[derive(Clone)]
pub struct Program {
    pub(crate) codes: Vec<FunctionCode>,
    /// The value of each definition. Those of the top level are set later.
    pub(crate) globals: Vec<OnceLock<Value>>,
    pub(crate) definitions: Vec<GlobalDefinition>,
    /// The index of each definition. Names outside the main file start with `namespace/`.
    pub(crate) names: BTreeMap<Arc<str>, u16>,
    /// The definition whose value is the function with this code.
    pub(crate) function_names: BTreeMap<u32, u16>,
    pub(crate) sources: SourceMap,
    /// A hash of all sources.
    pub(crate) origin: u64,
    /// The namespaces of the required files.
    pub(crate) namespaces: BTreeSet<String>,
    /// The scope of the main file. An extension continues it.
    pub(crate) main_scope: FileScope,
    /// The number of names that macros have generated.
    pub(crate) generated_names: u64,
    pub(crate) declarations: Declarations,
    pub(crate) top_level: Vec<TopLevelStep>,
    pub(crate) warnings: Vec<SourceDiagnostic>,
    /// The warnings for calls of procedures from code that has no commit.
    pub(crate) calls_without_commit: Vec<SourceDiagnostic>,
    /// The warnings for calls of `append` that may store something else than their author wants.
    pub(crate) unclear_appends: Vec<SourceDiagnostic>,
    /// The logs that triggers name in appends, each with the warning for its absence.
    pub(crate) trigger_outputs: Vec<(String, SourceDiagnostic)>,
}

/// A form of the top level that the host must run.
#[derive(Clone, Debug)]
pub struct TopLevelStep {
    /// A function without parameters.
    pub function: Value,
    /// The definition that gets the result, through [`Program::bind`].
    pub binds: Option<String>,
    /// The form without comments and layout, by which a host recognizes it in a later version.
    pub form: String,
}

#[derive(Clone)]
pub(crate) struct GlobalDefinition {
    pub(crate) name: Arc<str>,
    pub(crate) kind: DefinitionKind,
    /// The defining form.
    pub(crate) span: Span,
    /// The text for `doc`.
    pub(crate) documentation: Arc<str>,
    /// `defn-` has defined it, so clients cannot call it.
    pub(crate) is_private: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DefinitionKind {
    /// The definition follows later in the file.
    Announced,
    /// The value was computed when the program was compiled.
    Constant,
    Macro,
    /// A step of the top level computes the value.
    TopLevel,
}

/// The names that a file sees.
#[derive(Clone)]
pub(crate) struct FileScope {
    pub(crate) namespace: String,
    /// The prefix of the file's definitions. It is empty for the main file.
    pub(crate) prefix: String,
    /// The namespace that each alias stands for.
    pub(crate) aliases: BTreeMap<String, String>,
}

impl FileScope {
    pub(crate) fn new(namespace: &str, prefix: &str) -> FileScope {
        FileScope {
            namespace: namespace.to_owned(),
            prefix: prefix.to_owned(),
            aliases: BTreeMap::new(),
        }
    }
}

impl Program {
    /// Compiles the file `sources[0]` and the files that it requires. Macros and definitions run
    /// meanwhile, together within `limits`. No effect happens.
    pub fn compile(
        sources: &[ProgramSource],
        limits: MachineLimits,
    ) -> Result<Program, Vec<SourceDiagnostic>> {
        PRELUDE.extend(sources, limits)
    }

    /// Compiles more forms for a prompt. They may define a name again. The top level of the result
    /// has only the new forms.
    pub fn extend(
        &self,
        sources: &[ProgramSource],
        limits: MachineLimits,
    ) -> Result<Program, Vec<SourceDiagnostic>> {
        loader::load(self.clone(), sources, limits)
    }

    /// The program that has only the prelude.
    pub fn empty() -> Program {
        PRELUDE.clone()
    }

    pub(crate) fn without_prelude() -> Program {
        Program {
            codes: Vec::new(),
            globals: Vec::new(),
            definitions: Vec::new(),
            names: BTreeMap::new(),
            function_names: BTreeMap::new(),
            sources: SourceMap::default(),
            origin: 0,
            namespaces: BTreeSet::new(),
            main_scope: FileScope::new(DEFAULT_NAMESPACE, ""),
            generated_names: 0,
            declarations: Declarations::default(),
            top_level: Vec::new(),
            warnings: Vec::new(),
            calls_without_commit: Vec::new(),
            unclear_appends: Vec::new(),
            trigger_outputs: Vec::new(),
        }
    }

    /// The actors, triggers and other things that the program offers.
    pub fn declarations(&self) -> &Declarations {
        &self.declarations
    }

    /// Forms that probably do not do what their author wants. An extension has only its own.
    pub fn warnings(&self) -> &[SourceDiagnostic] {
        &self.warnings
    }

    /// True if code without a commit calls a procedure.
    pub fn has_calls_without_commit(&self) -> bool {
        !self.calls_without_commit.is_empty()
    }

    /// Refuses a program that has such a call, or an `append` whose meaning is unclear. `compile`
    /// only warns of these, because earlier releases have stored such programs.
    pub fn check_deployable(&self) -> Result<(), Vec<SourceDiagnostic>> {
        let errors = [&self.calls_without_commit[..], &self.unclear_appends].concat();
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// A warning for each missing log that the body of a trigger appends to.
    pub fn missing_log_warnings(&self, exists: impl Fn(&str) -> bool) -> Vec<SourceDiagnostic> {
        let missing = self.trigger_outputs.iter().filter(|(log, _)| !exists(log));
        missing.map(|(_, warning)| warning.clone()).collect()
    }

    /// The logs that triggers append to, as far as the source names them.
    pub fn trigger_output_logs(&self) -> impl Iterator<Item = &str> {
        self.trigger_outputs.iter().map(|(log, _)| log.as_str())
    }

    /// The value of a definition: `name` in the main file, or `namespace/name` in another one.
    pub fn global(&self, name: &str) -> Option<Value> {
        if name.starts_with(CORE) { None } else { self.defined(name) }
    }

    /// Like `global`, without the functions of `defn-`.
    pub fn public_global(&self, name: &str) -> Option<Value> {
        let definition = &self.definitions[usize::from(*self.names.get(name)?)];
        self.global(name).filter(|_| !definition.is_private)
    }

    fn defined(&self, name: &str) -> Option<Value> {
        let index = usize::from(*self.names.get(name)?);
        self.globals[index]
            .get()
            .filter(|_| self.definitions[index].kind != DefinitionKind::Macro)
            .cloned()
    }

    /// The expressions and the definitions with effects, in the order of the source.
    pub fn top_level(&self) -> &[TopLevelStep] {
        &self.top_level
    }

    /// Sets a definition of the top level. Returns `false` if there is none with this name, or if
    /// it has a value already.
    pub fn bind(&self, name: &str, value: Value) -> bool {
        self.names.get(name).map(|index| usize::from(*index)).is_some_and(|index| {
            self.definitions[index].kind == DefinitionKind::TopLevel
                && self.globals[index].set(value).is_ok()
        })
    }

    /// The definitions that [`Program::bind`] has set.
    pub fn bindings(&self) -> Vec<(String, Value)> {
        let all = self.definitions.iter().zip(&self.globals);
        all.filter(|(definition, _)| definition.kind == DefinitionKind::TopLevel)
            .filter_map(|(definition, value)| {
                Some((definition.name.to_string(), value.get()?.clone()))
            })
            .collect()
    }

    /// A copy whose top level can run again.
    pub fn without_bindings(&self) -> Program {
        let mut copy = self.clone();
        for (definition, value) in copy.definitions.iter().zip(&mut copy.globals) {
            if definition.kind == DefinitionKind::TopLevel {
                value.take();
            }
        }
        copy
    }

    /// The text of a file of the program.
    pub fn source_text(&self, file: &str) -> Option<&str> {
        self.sources.file_text(file)
    }

    /// All names that the main file can use, sorted.
    pub fn visible_names(&self) -> Vec<String> {
        let defined = self.names.keys().map(|name| name.strip_prefix(CORE).unwrap_or(name));
        let built_in = natives::all()
            .map(|native| native.name)
            .chain(SPECIAL_FORMS.iter().map(|(name, _)| *name));
        let mut names: BTreeSet<&str> = defined.collect();
        built_in.for_each(|name| _ = names.insert(name));
        // The helpers of the prelude start with `%`.
        names.into_iter().filter(|name| !name.starts_with('%')).map(str::to_owned).collect()
    }

    /// The name under which a function or a definition is encoded.
    pub(crate) fn name_of(&self, value: &Value) -> Option<String> {
        match value {
            Value::Native(native) => Some(format!("{CORE}{}", native.name)),
            Value::Definition(name) => Some(name.as_str().to_owned()),
            Value::Function(closure) => {
                let index = usize::from(*self.function_names.get(&closure.code)?);
                (self.globals[index].get() == Some(value))
                    .then(|| self.definitions[index].name.to_string())
            }
            _ => None,
        }
    }

    /// The reverse of [`Program::name_of`].
    pub(crate) fn named(&self, name: &str) -> Option<Value> {
        let native = || natives::find(name.strip_prefix(CORE)?).map(Value::Native);
        let value = self.defined(name).or_else(native);
        value.filter(|value| {
            matches!(value, Value::Native(_) | Value::Function(_) | Value::Definition(_))
        })
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Program({:016x}, {} functions)", self.origin, self.codes.len())
    }
}
