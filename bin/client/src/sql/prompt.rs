//! The interactive mode: a line editor with history and completion, multi-line statements that end
//! with `;`, and meta-commands that start with `\`.

mod completions;
mod meta_command;

use super::sql_client::SqlClient;
use super::statements;
use crate::client::block_on;
use crate::line_editor::{EditorInput, LineEditor, PromptLanguage};
use crate::sql::printer::SqlOutputFormat;
use completions::Completions;
use meta_command::{HELP, MetaCommand, is_meta_command};
use pyralog_text::failure::Failure;
use pyralog_text::output;

const LANGUAGE: PromptLanguage = PromptLanguage {
    name: "pyralog",
    history_file: "sql_history",
    is_complete: |text| is_meta_command(text) || statements::is_complete(text),
};

pub fn run(client: SqlClient, mut format: SqlOutputFormat) -> Result<(), Failure> {
    let words = Completions::default();
    // Fail immediately if the server cannot be reached.
    block_on(words.refresh(&client))?;
    let mut editor = LineEditor::new(LANGUAGE, words.clone());
    output::print_line("\\? for help, \\q to quit; statements end with ';'")?;
    loop {
        let text = match editor.read()? {
            EditorInput::Text(text) => text,
            EditorInput::Nothing => continue,
            EditorInput::End => return Ok(()),
        };
        if is_meta_command(&text) {
            match text.parse() {
                Ok(MetaCommand::Quit) => return Ok(()),
                Ok(MetaCommand::Help) => output::print_line(HELP)?,
                Ok(MetaCommand::Format(chosen)) => format = chosen,
                Ok(MetaCommand::Run(statement)) => {
                    show_failure(print_result(&client, &statement, format))?
                }
                Err(unknown) => show_failure(Err(Failure::failed(unknown)))?,
            }
            // Logs may have been created or deleted.
            let _ = block_on(words.refresh(&client));
            continue;
        }
        for statement in statements::split(&text) {
            show_failure(print_result(&client, statement, format))?;
        }
    }
}

/// Runs a statement. Ctrl-C cancels the query but not the prompt.
fn print_result(
    client: &SqlClient,
    statement: &str,
    format: SqlOutputFormat,
) -> Result<(), Failure> {
    block_on(async {
        tokio::select! {
            outcome = client.print_result(statement, format) => outcome,
            _ = tokio::signal::ctrl_c() => Err(Failure::failed("cancelled")),
        }
    })
}

/// Prints a failure and continues. Only a closed standard output ends the prompt.
fn show_failure(outcome: Result<(), Failure>) -> Result<(), Failure> {
    match outcome {
        Err(failure) if failure.is_broken_pipe() => Err(failure),
        Err(failure) => {
            output::print_note(&failure.to_string());
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}
