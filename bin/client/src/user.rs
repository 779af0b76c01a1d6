//! `pyralog user`: the users who log in with a password.

use crate::client::{block_on, encode_path_segment};
use crate::flags::ApiFlags;
use crate::password::read_secret;
use clap::{Args, Subcommand};
use pyralog_api::{ChangedUser, PasswordRequest, UserList};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user, and print its password once
    Create(PasswordArguments),
    /// Give a user a new password; this ends its connections and tokens
    Password(PasswordArguments),
    /// Delete a user with its grants and quotas; its denials stay
    Delete {
        /// Name of the user
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// List the users
    List {
        #[command(flatten)]
        api: ApiFlags,
    },
}

#[derive(Debug, Args)]
pub struct PasswordArguments {
    /// Name of the user
    name: String,
    /// File with the password, or '-' [default: a random password]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    api: ApiFlags,
}

pub fn run(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Create(arguments) => store_password(&arguments, "", "created the user"),
        UserCommand::Password(arguments) => {
            store_password(&arguments, "/password", "changed the password of")
        }
        UserCommand::Delete { name, api } => {
            let user: ChangedUser = block_on(api.client()?.delete(&path(&name)))?;
            api.print(&user, || format!("deleted the user {name} with its grants and quotas"))
        }
        UserCommand::List { api } => {
            let UserList { users } = block_on(api.client()?.get("/v1/users"))?;
            let rows = users.iter().map(|user| vec![user.name.clone(), user.mechanisms.join(", ")]);
            api.print(&users, || match users.is_empty() {
                true => "no users; `pyralog user create NAME` creates one".to_owned(),
                false => output::table(&["name", "mechanisms"], &[], rows),
            })
        }
    }
}

/// Standard output gets only a random password, so that it can go to a file.
fn store_password(arguments: &PasswordArguments, suffix: &str, done: &str) -> Result<(), Failure> {
    let PasswordArguments { name, password_file, api } = arguments;
    let request =
        PasswordRequest { password: password_file.as_deref().map(read_secret).transpose()? };
    let user: ChangedUser = block_on(api.client()?.post(&(path(name) + suffix), &request))?;
    if user.password.is_some() {
        output::print_note(&format!("{done} {name}; its password is shown only now"));
    }
    api.print(&user, || user.password.clone().unwrap_or_else(|| format!("{done} {name}")))
}

fn path(name: &str) -> String {
    format!("/v1/users/{}", encode_path_segment(name))
}
