//! Draws diagnostics and faults with their source line and a caret.

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use pyralog_batuta::{
    Program, ProgramFault, ProgramSource, SourceDiagnostic, SourcePlace, with_line_feeds,
};
use pyralog_text::failure::Failure;
use pyralog_text::output;

pub fn draw_diagnostic(diagnostic: &SourceDiagnostic, sources: &[ProgramSource]) -> String {
    let place = diagnostic.place.as_ref();
    draw("error", &diagnostic.message, place, None, &[], diagnostic.help.as_deref(), sources)
}

/// Prints the warnings of a program to standard error.
pub fn print_warnings(program: &Program, sources: &[ProgramSource]) {
    for SourceDiagnostic { message, place, help } in program.warnings() {
        let drawing = draw("warning", message, place.as_ref(), None, &[], help.as_deref(), sources);
        output::print_note(&drawing);
    }
}

pub fn draw_fault(fault: &ProgramFault, sources: &[ProgramSource]) -> String {
    let label = fault.calls.first().map(|call| format!("in {}", call.function));
    let mut callers: Vec<String> =
        fault.calls.iter().skip(1).map(|call| format!("called {call}")).collect();
    // A recursion repeats one line.
    callers.dedup();
    draw(
        "fault",
        &fault.message,
        fault.place.as_ref(),
        label,
        &callers,
        fault.help.as_deref(),
        sources,
    )
}

/// The failure for a fault. It prints as the drawing.
pub fn faulted(fault: &ProgramFault, sources: &[ProgramSource]) -> Failure {
    Failure::failed(draw_fault(fault, sources).trim_start_matches("fault: "))
}

/// The failure for a program with errors. It prints as their drawings.
pub fn not_compiled(diagnostics: &[SourceDiagnostic], sources: &[ProgramSource]) -> Failure {
    let drawings: Vec<String> =
        diagnostics.iter().map(|diagnostic| draw_diagnostic(diagnostic, sources)).collect();
    Failure::failed(drawings.join("\n\n").trim_start_matches("error: "))
}

fn draw(
    kind: &str,
    message: &str,
    place: Option<&SourcePlace>,
    label: Option<String>,
    notes: &[String],
    help: Option<&str>,
    sources: &[ProgramSource],
) -> String {
    let title = Level::ERROR.with_name(Some(kind)).primary_title(output::escape_control(message));
    let source = place.and_then(|place| sources.iter().rev().find(|it| it.name == place.file));
    let text = source.map(|source| with_line_feeds(&source.text));
    let mut group = Group::with_title(title);
    if let Some(place) = place {
        let form = text.as_deref().and_then(|text| Some((text, text.get(place.start..place.end)?)));
        group = match form {
            Some((text, form)) => {
                // The first line of a long form is enough to find it.
                let marked = place.start..place.start + form.lines().next().map_or(0, str::len);
                let annotation = AnnotationKind::Primary.span(marked).label(label);
                group.element(Snippet::source(text).path(&place.file).annotation(annotation))
            }
            None => group.element(Level::NOTE.message(format!("at {place}"))),
        };
    }
    let notes = notes.iter().map(|note| Level::NOTE.message(note));
    Renderer::plain()
        .render(&[group.elements(notes).elements(help.map(|help| Level::HELP.message(help)))])
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_batuta::MachineLimits;

    #[test]
    fn any_source_can_be_drawn() {
        let pieces = [
            "(",
            ")",
            "\"",
            "\r\n",
            "\n",
            "\t",
            "é",
            "漢字",
            "\u{1b}[2J",
            "x ",
            "#|",
            "'",
            "\u{feff}",
            "\u{301}",
        ];
        let long = "名 ".repeat(200);
        for number in 0..pieces.len().pow(3) {
            let digits = [1, pieces.len(), pieces.len().pow(2)]
                .map(|unit| pieces[number / unit % pieces.len()]);
            let text = if number % 50 == 0 { digits.join(&long) } else { digits.concat() };
            let sources = [ProgramSource { name: "a.ba".to_owned(), text }];
            for diagnostic in
                Program::compile(&sources, MachineLimits::default()).err().unwrap_or_default()
            {
                let drawing = draw_diagnostic(&diagnostic, &sources);
                assert!(
                    drawing.contains("a.ba:") && !drawing.contains('\u{1b}'),
                    "{sources:?}: {drawing}"
                );
            }
        }
    }
}
