//! `pyralog cookie`: creates and rotates the shared secret of a cluster. It needs no node.

use clap::Subcommand;
use pyralog_env::RealEntropy;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use pyralog_trust::{Cookie, RotationStep};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum CookieCommand {
    /// Create a file with a random cookie
    Create {
        /// The file; it must not exist
        file: PathBuf,
    },
    /// Take the next of the three steps that replace a cookie; copy the file to all nodes after each
    Rotate {
        /// The file
        file: PathBuf,
    },
}

pub fn run(command: CookieCommand) -> Result<(), Failure> {
    match command {
        CookieCommand::Create { file } if file.symlink_metadata().is_ok() => {
            Err(Failure::failed(format!("{} exists already", file.display()))
                .help("`pyralog cookie rotate` replaces the cookie of a cluster"))
        }
        CookieCommand::Create { file } => {
            Cookie::read_or_create(&file, &RealEntropy).map_err(Failure::failed)?;
            output::print_line(format!(
                "created {}; copy it to all nodes with `scp -p`",
                file.display()
            ))
        }
        CookieCommand::Rotate { file } => output::print_line(
            match Cookie::rotate(&file, &RealEntropy).map_err(Failure::failed)? {
                RotationStep::Added => {
                    "step 1 of 3: the new cookie is accepted, and the old one signs\n\
                 Copy the file to all nodes and wait 15 s. Give clients the new CA with `pyralog client-config`,\n\
                 and log in again. Then run this command again."
                }
                RotationStep::Swapped => {
                    "step 2 of 3: the new cookie signs, and the old one is accepted\n\
                 Copy the file to all nodes and wait 15 s. Replace all tokens. Then run this command again."
                }
                RotationStep::Removed => {
                    "step 3 of 3: the old cookie is removed\nCopy the file to all nodes."
                }
            },
        ),
    }
}
