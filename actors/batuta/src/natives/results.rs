//! Results, which are the maps `{:ok value}` and `{:error reason}`, and `panic`.

use super::{MANY, Native, Outcome, pure};
use crate::declarations::STATE_MARK;
use crate::fault::FaultKind;
use crate::machine::meter::{Meter, Raised};
use crate::value::Value;
use std::mem;

/// Maximum length of the message of a `panic`.
const MESSAGE_BYTES_MAX: usize = 2_000;

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("ok", (1, 1), "(ok value)\n{:ok value}.", |a, _| Ok(Value::ok(mem::take(&mut a[0])))),
    pure("error", (1, 1), "(error reason)\n{:error reason}.", |a, _| Ok(Value::error(mem::take(&mut a[0])))),
    pure("ok?", (1, 1), "(ok? value)\nWhether the value is {:ok …}.", |a, _| Ok(matches!(a[0].as_result(), Some(Ok(_))).into())),
    pure("error?", (1, 1), "(error? value)\nWhether the value is {:error …}.", |a, _| Ok(matches!(a[0].as_result(), Some(Err(_))).into())),
    pure("!", (1, 1), "(! result)\nThe value of {:ok value}. An error is a fault.", unwrap),
    pure("panic", (1, MANY), "(panic parts…)\nEnds the process with a fault. The parts are joined as by `str`.", panic),
    pure("%check-result", (1, 1), "", |a, _| value_of("?", &a[0]).map(|_| Value::Nil)),
    pure("%state", (0, MANY), "", new_state),
];

/// The value of a result, or `None` for an error.
pub(crate) fn value_of(operator: &str, result: &Value) -> Outcome<Option<Value>> {
    match result.as_result() {
        Some(content) => Ok(content.ok().cloned()),
        None => Err(Raised::from(format!("{operator} needs a result, not {}", result.shown()))
            .help("a result is {:ok value} or {:error reason}; `(or value default)` replaces nil")),
    }
}

fn unwrap(arguments: &mut [Value], _: &mut Meter) -> Outcome {
    value_of("!", &arguments[0])?.ok_or_else(|| {
        let reason = arguments[0].field("error").map(|reason| reason.brief(MESSAGE_BYTES_MAX));
        Raised::from(format!("the result is the error {}", reason.unwrap_or_default()))
            .help("`(? result default)` gives a default instead")
    })
}

fn panic(arguments: &mut [Value], _: &mut Meter) -> Outcome {
    let mut message = String::new();
    for part in arguments.iter().filter(|part| !matches!(part, Value::Nil)) {
        let room = MESSAGE_BYTES_MAX.saturating_sub(message.len());
        match part.as_str() {
            _ if room == 0 => break,
            Some(text) => message.push_str(&text[..text.floor_char_boundary(room)]),
            None => message.push_str(&part.brief(room)),
        }
    }
    Err(Raised::new(FaultKind::Panic, message))
}

fn new_state(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.charge(arguments.len() / 4)?;
    Ok(Value::vector(
        [Value::symbol(STATE_MARK)].into_iter().chain(arguments.iter_mut().map(mem::take)),
    ))
}
