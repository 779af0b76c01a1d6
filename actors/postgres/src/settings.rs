//! The settings of a session. Only the timeouts, the encoding and the isolation have an effect. A value that would change results in
//! PostgreSQL is refused or gets a warning.

use crate::encoding::{ClientEncoding, ENCODINGS};
use crate::error::{INVALID_VALUE, NOT_SUPPORTED, SqlError, SqlResult, UNKNOWN_OBJECT};
use crate::responses::Responses;
use pyralog_query::PostgresSession;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const VALUE_BYTES_MAX: usize = 1_000;
pub(crate) const STATEMENT_TIMEOUT: &str = "statement_timeout";
pub(crate) const IDLE_TIMEOUT: &str = "idle_in_transaction_session_timeout";
pub(crate) const ISOLATION: &str = "transaction_isolation";
pub(crate) const DEFAULT_ISOLATION: &str = "default_transaction_isolation";
const ENCODING: &str = "client_encoding";
const READ_COMMITTED: &str = "read committed";
pub(crate) const REPEATABLE_READ: &str = "repeatable read";

/// A client gets these at its start. They never change. Tools choose their catalog queries by the version.
const REPORTED: [(&str, &str); 8] = [
    ("server_version", concat!("14.0 (Pyralog ", env!("CARGO_PKG_VERSION"), ")")),
    ("server_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
    ("is_superuser", "off"),
];

const FIXED: [(&str, &str); 7] = [
    ("server_version_num", "140000"),
    ("search_path", "public"),
    ("bytea_output", "hex"),
    ("max_identifier_length", "255"),
    ("max_index_keys", "32"),
    ("transaction_read_only", "on"),
    ("default_table_access_method", "log"),
];

const CHANGEABLE: [(&str, &str); 13] = [
    (ENCODING, "UTF8"),
    (ISOLATION, READ_COMMITTED),
    (DEFAULT_ISOLATION, READ_COMMITTED),
    (STATEMENT_TIMEOUT, "0"),
    ("application_name", ""),
    ("client_min_messages", "notice"),
    ("default_transaction_read_only", "on"),
    ("extra_float_digits", "1"),
    (IDLE_TIMEOUT, "0"),
    ("jit", "off"),
    ("lock_timeout", "0"),
    ("row_security", "on"),
    ("work_mem", "4MB"),
];

type Values = BTreeMap<String, String>;

pub(crate) struct SessionSettings {
    pub(crate) session: Arc<PostgresSession>,
    /// What `RESET` restores.
    initial: Values,
    /// What the end of the transaction restores, after `SET LOCAL`.
    outside_transaction: Values,
    /// What `ROLLBACK` restores.
    before_transaction: Option<Arc<PostgresSession>>,
}

impl SessionSettings {
    /// Applies the parameters of a startup packet, and reports the settings.
    pub(crate) fn new(
        user: &str,
        parameters: &[(&str, &str)],
        out: &mut Responses,
    ) -> SqlResult<SessionSettings> {
        let defaults = REPORTED.iter().chain(&FIXED).chain(&CHANGEABLE);
        let initial: Values = defaults
            .map(|(name, value)| (name.to_ascii_lowercase(), (*value).to_owned()))
            .collect();
        let session = PostgresSession {
            database: user.into(),
            user: user.into(),
            process_id: 0,
            settings: initial.clone(),
        };
        let mut settings = SessionSettings {
            session: Arc::new(session),
            initial,
            outside_transaction: Values::new(),
            before_transaction: None,
        };
        for (name, value) in parameters {
            match *name {
                "user" => {}
                "database" => Arc::make_mut(&mut settings.session).database = (*value).to_owned(),
                "options" => settings.set_options(value, out)?,
                _ => settings.set(&name.to_ascii_lowercase(), Some(value), false, out)?,
            }
        }
        settings.initial = settings.session.settings.clone();
        REPORTED.iter().for_each(|(name, value)| out.setting(name, value));
        out.setting(ENCODING, settings.get(ENCODING)?);
        Ok(settings)
    }

    /// Tells the client if its encoding has changed, and uses it from now on.
    pub(crate) fn apply_encoding(&self, out: &mut Responses) {
        if let Some((encoding, name)) = ClientEncoding::named(&self.session.settings[ENCODING])
            && std::mem::replace(&mut out.encoding, encoding) != encoding
        {
            out.setting(ENCODING, &name);
        }
    }

    pub(crate) fn get(&self, name: &str) -> SqlResult<&str> {
        let unknown = || {
            SqlError::new(
                UNKNOWN_OBJECT,
                format!("there is no setting {name:?}; SHOW ALL lists them"),
            )
        };
        self.session.settings.get(name).map(String::as_str).ok_or_else(unknown)
    }

    /// Without a value, the setting is reset.
    pub(crate) fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        is_local: bool,
        out: &mut Responses,
    ) -> SqlResult<()> {
        let current = self.get(name)?.to_owned();
        let mut value = value.unwrap_or(&self.initial[name]).to_owned();
        if matches!(name, ISOLATION | DEFAULT_ISOLATION) {
            value.make_ascii_lowercase();
            if !matches!(&*value, READ_COMMITTED | REPEATABLE_READ | "read uncommitted") {
                return Err(SqlError::new(
                    NOT_SUPPORTED,
                    "the isolation levels are READ COMMITTED and REPEATABLE READ",
                ));
            }
        }
        if name == ENCODING {
            (_, value) = ClientEncoding::named(&value).ok_or_else(|| {
                let message = format!("{name} cannot be '{value:.100}'; there are {ENCODINGS}");
                SqlError::new(NOT_SUPPORTED, message)
            })?;
        }
        if value.len() > VALUE_BYTES_MAX
            || (matches!(name, STATEMENT_TIMEOUT | IDLE_TIMEOUT)
                && parse_duration(&value).is_none())
        {
            return Err(SqlError::new(
                INVALID_VALUE,
                format!("'{value:.100}' is not a valid value of {name}"),
            ));
        }
        if CHANGEABLE.iter().any(|(changeable, _)| *changeable == name) {
            match is_local {
                true => _ = self.outside_transaction.entry(name.to_owned()).or_insert(current),
                false => _ = self.outside_transaction.remove(name),
            }
            self.values().insert(name.to_owned(), value);
            self.apply_encoding(out);
        } else if !means_the_same(name, &current, &value) {
            if name != "timezone" {
                return Err(SqlError::new(
                    NOT_SUPPORTED,
                    format!("{name} is always '{current}', and cannot be '{value}'"),
                ));
            }
            out.warning(
                "the time zone of a session is always UTC; use AT TIME ZONE for local times",
            );
        }
        Ok(())
    }

    /// The current transaction keeps its isolation level.
    pub(crate) fn reset_all(&mut self) {
        self.outside_transaction.clear();
        let level = self.session.settings[ISOLATION].clone();
        *self.values() = self.initial.clone();
        self.values().insert(ISOLATION.to_owned(), level);
    }

    pub(crate) fn begin_transaction(&mut self) {
        self.use_default_isolation();
        self.before_transaction = Some(Arc::clone(&self.session));
    }

    /// Undoes each `SET` of the transaction.
    pub(crate) fn roll_back(&mut self) {
        if let Some(earlier) = self.before_transaction.take() {
            self.session = earlier;
            self.outside_transaction.clear();
        }
    }

    pub(crate) fn end_transaction(&mut self) {
        for (name, value) in std::mem::take(&mut self.outside_transaction) {
            self.values().insert(name, value);
        }
        self.before_transaction = None;
        self.use_default_isolation();
    }

    pub(crate) fn is_repeatable_read(&self) -> bool {
        self.get(ISOLATION) == Ok(REPEATABLE_READ)
    }

    /// `None` if the setting is off.
    pub(crate) fn timeout(&self, name: &str) -> Option<Duration> {
        parse_duration(self.get(name).ok()?).filter(|limit| !limit.is_zero())
    }

    /// Reads `-c name=value` and `--name=value`. A backslash protects a space.
    fn set_options(&mut self, options: &str, out: &mut Responses) -> SqlResult<()> {
        for option in
            options.replace("\\ ", "\0").split_whitespace().filter(|option| *option != "-c")
        {
            let option =
                option.trim_start_matches("-c").trim_start_matches("--").replace('\0', " ");
            let (name, value) = option.split_once('=').unwrap_or((&option, ""));
            self.set(&name.replace('-', "_").to_ascii_lowercase(), Some(value), false, out)?;
        }
        Ok(())
    }

    fn use_default_isolation(&mut self) {
        if self.get(ISOLATION) != self.get(DEFAULT_ISOLATION) {
            let level = self.session.settings[DEFAULT_ISOLATION].clone();
            self.values().insert(ISOLATION.to_owned(), level);
        }
    }

    fn values(&mut self) -> &mut Values {
        &mut Arc::make_mut(&mut self.session).settings
    }
}

fn means_the_same(name: &str, current: &str, wanted: &str) -> bool {
    let plain = |text: &str| text.to_ascii_lowercase().replace([' ', '-', '"', '\''], "");
    match (name, plain(wanted).as_str()) {
        ("timezone", "etc/utc" | "gmt" | "z" | "0" | "+00:00") => true,
        ("datestyle", style) => style.starts_with("iso"),
        ("search_path", path) => path
            .split(',')
            .all(|schema| matches!(schema, "public" | "$user" | "pg_catalog" | "log")),
        (_, wanted) => wanted == plain(current),
    }
}

/// A number without a unit has milliseconds.
fn parse_duration(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let seconds = match unit.trim() {
        "us" => 1e-6,
        "" | "ms" => 1e-3,
        "s" => 1.0,
        "min" => 60.0,
        "h" => 3_600.0,
        "d" => 86_400.0,
        _ => return None,
    };
    Duration::try_from_secs_f64(number.trim().parse::<f64>().ok()? * seconds).ok()
}
