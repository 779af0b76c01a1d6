//! The line editor of the prompts. It accepts complete statements and saves its history in the
//! user's state directory.

use pyralog_text::failure::Failure;
use reedline::{
    ColumnarMenu, Completer, DefaultHinter, Emacs, FileBackedHistory, KeyCode, KeyModifiers,
    MenuBuilder, Prompt, PromptEditMode, PromptHistorySearch, Reedline, ReedlineEvent,
    ReedlineMenu, Signal, ValidationResult, Validator, default_emacs_keybindings,
};
use std::borrow::Cow;

/// Maximum number of statements in the history.
const HISTORY_MAX: usize = 10_000;
const MENU: &str = "words";

pub enum EditorInput {
    /// One or more complete statements, or a meta-command.
    Text(String),
    /// An empty or discarded line.
    Nothing,
    /// Ctrl-D.
    End,
}

/// The parts of a prompt that depend on its language.
#[derive(Clone, Copy)]
pub struct PromptLanguage {
    /// The word before `>`.
    pub name: &'static str,
    pub history_file: &'static str,
    pub is_complete: fn(&str) -> bool,
}

pub struct LineEditor(Reedline, PromptLanguage);

impl LineEditor {
    pub fn new(
        language: PromptLanguage,
        completions: impl Completer + Send + 'static,
    ) -> LineEditor {
        let mut keys = default_emacs_keybindings();
        let complete = vec![ReedlineEvent::Menu(MENU.to_owned()), ReedlineEvent::MenuNext];
        keys.add_binding(KeyModifiers::NONE, KeyCode::Tab, ReedlineEvent::UntilFound(complete));
        let menu = ColumnarMenu::default().with_name(MENU);
        let editor = Reedline::create()
            .with_completer(Box::new(completions))
            .with_menu(ReedlineMenu::EngineCompleter(Box::new(menu)))
            .with_quick_completions(true)
            .with_partial_completions(true)
            .with_edit_mode(Box::new(Emacs::new(keys)))
            .with_hinter(Box::new(DefaultHinter::default()))
            .with_validator(Box::new(language));
        let editor = match history(language.history_file) {
            Some(history) => editor.with_history(Box::new(history)),
            None => editor,
        };
        LineEditor(editor, language)
    }

    /// Reads a statement.
    pub fn read(&mut self) -> Result<EditorInput, Failure> {
        let typed = self.0.read_line(&self.1);
        match typed
            .map_err(|error| Failure::failed(format!("cannot read the terminal: {error}")))?
        {
            Signal::Success(text) if !text.trim().is_empty() => Ok(EditorInput::Text(text)),
            Signal::CtrlD => Ok(EditorInput::End),
            _ => Ok(EditorInput::Nothing),
        }
    }
}

/// Opens the history file, which is in the same directory as the cookie. Without a state directory
/// the history is not saved.
fn history(file: &str) -> Option<FileBackedHistory> {
    let path = pyralog_env::state_directory()?.join(file);
    FileBackedHistory::with_file(HISTORY_MAX, path).ok()
}

/// Enter submits complete statements, and otherwise starts a new line.
impl Validator for PromptLanguage {
    fn validate(&self, text: &str) -> ValidationResult {
        match (self.is_complete)(text) {
            true => ValidationResult::Complete,
            false => ValidationResult::Incomplete,
        }
    }
}

impl Prompt for PromptLanguage {
    fn render_prompt_left(&self) -> Cow<'_, str> {
        Cow::Borrowed(self.name)
    }

    fn render_prompt_right(&self) -> Cow<'_, str> {
        Cow::Borrowed("")
    }

    fn render_prompt_indicator(&self, _: PromptEditMode) -> Cow<'_, str> {
        Cow::Borrowed("> ")
    }

    fn render_prompt_multiline_indicator(&self) -> Cow<'_, str> {
        Cow::Owned(format!("{:>width$}> ", "-", width = self.name.len()))
    }

    fn render_prompt_history_search_indicator(&self, search: PromptHistorySearch) -> Cow<'_, str> {
        Cow::Owned(format!(" history '{}'> ", search.term))
    }
}
