//! `pyralog batuta repl`: reads complete forms from a terminal or a pipe, and prints their values.

use super::world::TerminalWorld;
use super::{report, sources};
use crate::line_editor::{EditorInput, LineEditor, PromptLanguage};
use pyralog_batuta::{
    LocalScheduler, MachineLimits, Program, ProgramSource, SOURCE_BYTES_MAX, is_complete,
};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use reedline::{Completer, CompletionResult, Span, Suggestion};
use std::io::{self, BufRead, IsTerminal, Read};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

const LANGUAGE: PromptLanguage =
    PromptLanguage { name: "batuta", history_file: "batuta_history", is_complete };
/// A longer value is cut. `println` shows all of it.
const VALUE_BYTES_MAX: usize = 16 << 10;
const SUGGESTIONS_MAX: usize = 100;

/// The place where the forms of a prompt run.
pub trait FormEvaluator {
    /// Evaluates one or more complete forms, and prints their output and the last value.
    fn evaluate(&mut self, text: &str) -> Result<(), Failure>;
    /// The names for completion.
    fn names(&self) -> Vec<String>;
}

pub fn run(mut evaluator: impl FormEvaluator) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return run_piped(evaluator);
    }
    let names = NameCompletions::default();
    let mut editor = LineEditor::new(LANGUAGE, names.clone());
    output::print_line(
        "(doc name) describes a name, Tab completes it, Ctrl-C interrupts, Ctrl-D quits",
    )?;
    loop {
        *names.0.lock().unwrap_or_else(PoisonError::into_inner) = evaluator.names();
        match editor.read()? {
            EditorInput::Text(text) => _ = evaluate(&mut evaluator, &text)?,
            EditorInput::Nothing => {}
            EditorInput::End => return Ok(()),
        }
    }
}

/// Goes on after an error, as at a terminal, but fails in the end.
fn run_piped(mut evaluator: impl FormEvaluator) -> Result<(), Failure> {
    let (mut text, mut errors) = (String::new(), 0);
    loop {
        let read = io::stdin().lock().take(SOURCE_BYTES_MAX as u64 + 1).read_line(&mut text);
        let is_end = read
            .map_err(|error| Failure::failed(format!("cannot read standard input: {error}")))?
            == 0;
        if text.len() > SOURCE_BYTES_MAX {
            return Err(Failure::failed("a form of the input is longer than 1 MiB"));
        }
        if is_end || is_complete(&text) {
            if !text.trim().is_empty() && !evaluate(&mut evaluator, &text)? {
                errors += 1;
            }
            text.clear();
        }
        match (is_end, errors) {
            (false, _) => {}
            (true, 0) => return Ok(()),
            (true, _) => {
                return Err(Failure::failed(format!(
                    "{} failed",
                    output::format_count(errors, "input")
                )));
            }
        }
    }
}

/// Returns whether the forms succeeded. Only a closed standard output ends the prompt.
fn evaluate(evaluator: &mut impl FormEvaluator, text: &str) -> Result<bool, Failure> {
    match evaluator.evaluate(text) {
        Ok(()) => Ok(true),
        Err(failure) if failure.is_broken_pipe() => Err(failure),
        Err(failure) => {
            output::print_note(&failure.to_string());
            Ok(false)
        }
    }
}

/// Runs forms in this process. Actors run only while forms are evaluated.
pub struct LocalEvaluator {
    scheduler: LocalScheduler<TerminalWorld>,
    limits: MachineLimits,
    inputs: u64,
}

impl LocalEvaluator {
    pub fn new(limits: MachineLimits) -> Result<LocalEvaluator, Failure> {
        let world = TerminalWorld::for_prompt(io::stdin().is_terminal())?;
        Ok(LocalEvaluator {
            scheduler: LocalScheduler::new(Program::empty(), limits, world),
            limits,
            inputs: 0,
        })
    }
}

impl FormEvaluator for LocalEvaluator {
    fn evaluate(&mut self, text: &str) -> Result<(), Failure> {
        self.inputs += 1;
        let input = ProgramSource { name: format!("input-{}", self.inputs), text: text.to_owned() };
        let sources = sources::with_required(Path::new(""), input)?;
        let scheduler = &mut self.scheduler;
        let program = scheduler
            .program()
            .extend(&sources, self.limits)
            .map_err(|diagnostics| report::not_compiled(&diagnostics, &sources))?;
        report::print_warnings(&program, &sources);
        // A required file is loaded once, so the first text under its name is the one that runs.
        let is_new =
            |source: &ProgramSource| scheduler.program().source_text(&source.name).is_none();
        let new_sources: Vec<ProgramSource> = sources.into_iter().filter(is_new).collect();
        scheduler.world().sources.extend(new_sources);
        scheduler.extend(program);
        scheduler.deliver_due_messages();
        let outcome =
            scheduler.run_top_level().and_then(|value| scheduler.settle(false).map(|()| value));
        match scheduler.world().conclude(outcome)? {
            Some(value) => output::print_line(value.brief(VALUE_BYTES_MAX)),
            None => Ok(()),
        }
    }

    fn names(&self) -> Vec<String> {
        self.scheduler.program().visible_names()
    }
}

/// The names of the program. Clones share them.
#[derive(Clone, Default)]
struct NameCompletions(Arc<Mutex<Vec<String>>>);

impl Completer for NameCompletions {
    fn complete(&mut self, line: &str, end: usize) -> CompletionResult {
        let is_border =
            |character: char| character.is_whitespace() || "()[]{}'`~@,\"".contains(character);
        let typed = line[..end].rsplit(is_border).next().unwrap_or_default();
        let names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fitting = names.iter().filter(|name| !typed.is_empty() && name.starts_with(typed));
        let suggestion = |name: &String| Suggestion {
            value: name.clone(),
            span: Span::new(end - typed.len(), end),
            append_whitespace: true,
            ..Suggestion::default()
        };
        CompletionResult::fresh(fitting.take(SUGGESTIONS_MAX).map(suggestion).collect::<Vec<_>>())
    }
}
