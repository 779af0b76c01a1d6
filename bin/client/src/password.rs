//! Reads passwords. They are never arguments, because other users can see those.

use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::text_file::decode_text;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

/// More than any password or token.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The only line of a file. `-` is standard input, and a terminal there does not show what is typed.
pub fn read_secret(path: &Path) -> Result<String, Failure> {
    let read_all = |source: &mut dyn Read| {
        let mut bytes = Vec::new();
        source.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        decode_text(bytes)
    };
    let (text, source) = match path.to_str() {
        Some("-") if io::stdin().is_terminal() => (ask(), "the terminal".to_owned()),
        Some("-") => (read_all(&mut io::stdin()), "standard input".to_owned()),
        _ => {
            (File::open(path).and_then(|mut file| read_all(&mut file)), path.display().to_string())
        }
    };
    let invalid = |cause: String| {
        Failure::new(FailureStatus::Usage, format!("cannot read the secret from {source}: {cause}"))
    };
    match text.map_err(|error| invalid(error.to_string()))?.trim_end_matches(['\r', '\n']) {
        "" => Err(invalid("it is empty".to_owned())),
        line if line.contains(['\r', '\n']) => Err(invalid("it has several lines".to_owned())),
        line => Ok(line.to_owned()),
    }
}

fn ask() -> io::Result<String> {
    let (input, mut line) = (io::stdin(), String::new());
    let visible = tcgetattr(&input)?;
    let mut hidden = visible.clone();
    hidden.local_modes = (hidden.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(&input, OptionalActions::Flush, &hidden)?;
    io::Write::write_all(&mut io::stderr(), b"Password: ")?;
    let read = input.read_line(&mut line);
    tcsetattr(&input, OptionalActions::Now, &visible)?;
    read.map(|_| line)
}
