//! Prepared statements and portals. A statement keeps no plan, because each run has its own snapshot.

use super::Session;
use super::results::{OpenResult, column_types};
use crate::error::*;
use crate::parameters::{self, ITEMS_MAX};
use crate::requests::{Bind, Formats};
use crate::responses::Signal;
use crate::statements::{Command, placeholder_count, split};
use pyralog_query::{PostgresParameter, PostgresScalar, PostgresType, PostgresValue};
use std::sync::Arc;

/// Drivers cache up to 512 statements.
const STATEMENTS_MAX: usize = 1_024;
const PORTALS_MAX: usize = 256;
/// The most bytes of all statements and portals of a session.
const KEPT_BYTES_MAX: usize = 8 << 20;
/// The client leaves the type to the server: none, and `unknown`.
const UNKNOWN_OIDS: [u32; 2] = [0, 705];
/// `"char"`, `name` and `character`.
const TEXT_OIDS: [u32; 3] = [18, 19, 1042];

pub(super) struct PreparedStatement {
    command: Command,
    parameters: Vec<PostgresType>,
    /// The types of the columns, if the client has asked for them.
    described: Option<Arc<[PostgresType]>>,
    bytes: usize,
}

pub(super) struct Portal {
    pub(super) command: Command,
    pub(super) parameters: Vec<Option<PostgresParameter>>,
    pub(super) formats: Formats,
    pub(super) described: Option<Arc<[PostgresType]>>,
    pub(super) result: Option<OpenResult>,
    /// It outlives its transaction.
    pub(super) is_held: bool,
    pub(super) bytes: usize,
}

impl Portal {
    pub(super) fn new(command: Command) -> Portal {
        Portal {
            command,
            parameters: Vec::new(),
            formats: Formats::default(),
            described: None,
            result: None,
            is_held: false,
            bytes: 0,
        }
    }
}

impl Session {
    pub(super) async fn parse(&mut self, name: &str, sql: &str, oids: &[u32]) -> SqlResult<()> {
        if name.is_empty() {
            self.statements.remove(name);
        } else if self.statements.contains_key(name) {
            return Err(SqlError::new(
                DUPLICATE_STATEMENT,
                format!("the prepared statement {name:?} exists already"),
            ));
        }
        if split(sql).nth(1).is_some() {
            return Err(SqlError::new(
                SYNTAX_ERROR,
                "a prepared statement cannot have several statements",
            ));
        }
        let command = Command::parse(split(sql).next().unwrap_or_default())?;
        let mut declared =
            oids.iter().copied().map(declared_type).collect::<SqlResult<Vec<_>>>()?;
        declared.resize(declared.len().max(placeholder_count(sql)), None);
        let bytes = name.len() + sql.len() + size_of_val(&declared[..]);
        self.check_room(name.is_empty() || self.statements.len() < STATEMENTS_MAX, bytes)?;

        let mut inferred = vec![PostgresScalar::Text.into(); declared.len()];
        // A statement without a name runs at once, and has its error then.
        if let Command::Query(sql) = &command
            && !name.is_empty()
            && declared.is_empty()
        {
            let (query, options) = self.query(sql, Vec::new());
            self.client.wait_for(self.queries.describe(query, options)).await??;
        } else if let Command::Query(sql) | Command::Declare { sql, .. } = &command
            && (declared.contains(&None) || !name.is_empty())
        {
            let (query, options) =
                self.query(sql, declared.iter().map(|kind| kind.map(null_of)).collect());
            inferred =
                self.client.wait_for(self.queries.infer_parameters(query, options)).await??;
        }
        let parameters = declared
            .into_iter()
            .zip(inferred)
            .map(|(declared, inferred)| declared.unwrap_or(inferred))
            .collect();
        self.statements.insert(
            name.to_owned(),
            PreparedStatement { command, parameters, described: None, bytes },
        );
        self.client.wire.out.signal(Signal::ParseComplete);
        Ok(())
    }

    pub(super) async fn describe_statement(&mut self, name: &str) -> SqlResult<()> {
        let statement = self.statement(name)?;
        let parameters = statement.parameters.clone();
        let columns = match statement.command.clone() {
            Command::Query(sql) => {
                let (query, options) =
                    self.query(&sql, parameters.iter().map(|kind| Some(null_of(*kind))).collect());
                Some(self.client.wait_for(self.queries.describe(query, options)).await??)
            }
            Command::Show(name) => Some(self.show(name.as_deref())?.columns),
            Command::Fetch { cursor, .. } => self.start(&cursor).await?,
            _ => None,
        };
        let described = columns.as_ref().map(column_types).transpose()?;
        self.statements
            .entry(name.to_owned())
            .and_modify(|statement| statement.described = described);
        self.client.wire.out.parameter_types(&parameters);
        self.client.wire.out.columns(columns.as_ref(), &Formats::default());
        Ok(())
    }

    pub(super) fn bind(&mut self, bind: Bind<'_>) -> SqlResult<()> {
        let statement = self.statement(bind.statement)?;
        let (given, wanted) = (bind.values.len(), statement.parameters.len());
        if given != wanted || !bind.formats.fit(given) {
            let message = format!(
                "the statement has {wanted} parameters, and got {given} values with {} formats",
                bind.formats.0.len()
            );
            return Err(SqlError::new(PROTOCOL_VIOLATION, message));
        }
        let mut portal = Portal {
            bytes: statement.bytes + bind.result_formats.0.len(),
            formats: bind.result_formats,
            described: statement.described.clone(),
            ..Portal::new(statement.command.clone())
        };
        for (position, (kind, bytes)) in
            statement.parameters.iter().copied().zip(bind.values).enumerate()
        {
            let value = parameters::decode(
                kind,
                bind.formats.is_binary(position),
                bytes,
                self.client.wire.out.encoding,
            );
            let value = value.ok_or_else(|| invalid_parameter(position, kind))?;
            portal.bytes += value.bytes();
            if portal.bytes > KEPT_BYTES_MAX {
                return Err(no_room());
            }
            portal.parameters.push(Some(PostgresParameter { kind, value }));
        }
        self.add_portal(bind.portal, portal)?;
        self.client.wire.out.signal(Signal::BindComplete);
        Ok(())
    }

    pub(super) fn add_portal(&mut self, name: &str, mut portal: Portal) -> SqlResult<()> {
        if name.is_empty() {
            self.portals.remove(name);
        } else if self.portals.contains_key(name) {
            return Err(SqlError::new(
                DUPLICATE_CURSOR,
                format!("the cursor {name:?} exists already"),
            ));
        }
        portal.bytes += name.len();
        self.check_room(name.is_empty() || self.portals.len() < PORTALS_MAX, portal.bytes)?;
        self.portals.insert(name.to_owned(), portal);
        Ok(())
    }

    pub(super) fn statement(&self, name: &str) -> SqlResult<&PreparedStatement> {
        self.statements.get(name).ok_or_else(|| {
            SqlError::new(UNKNOWN_STATEMENT, format!("there is no prepared statement {name:?}"))
        })
    }

    fn check_room(&self, has_slot: bool, bytes: usize) -> SqlResult<()> {
        let kept = self
            .statements
            .values()
            .map(|it| it.bytes)
            .chain(self.portals.values().map(|it| it.bytes));
        if has_slot && kept.sum::<usize>() + bytes <= KEPT_BYTES_MAX {
            Ok(())
        } else {
            Err(no_room())
        }
    }
}

fn declared_type(oid: u32) -> SqlResult<Option<PostgresType>> {
    match PostgresType::from_oid(oid) {
        None if TEXT_OIDS.contains(&oid) => Ok(Some(PostgresScalar::Text.into())),
        None if !UNKNOWN_OIDS.contains(&oid) => Err(SqlError::new(
            NOT_SUPPORTED,
            format!("parameters of the type {oid} are not supported; send a text"),
        )),
        kind => Ok(kind),
    }
}

fn null_of(kind: PostgresType) -> PostgresParameter {
    PostgresParameter { kind, value: PostgresValue::Null }
}

fn invalid_parameter(position: usize, kind: PostgresType) -> SqlError {
    let limit = if kind.is_array {
        format!(" with one dimension and at most {ITEMS_MAX} items")
    } else {
        String::new()
    };
    SqlError::new(
        INVALID_VALUE,
        format!("${} is no valid {}{limit}", position + 1, kind.sql_name()),
    )
}

fn no_room() -> SqlError {
    let message = format!(
        "a connection keeps at most {STATEMENTS_MAX} prepared statements and {PORTALS_MAX} portals, with {} MiB in all; close some",
        KEPT_BYTES_MAX >> 20
    );
    SqlError::new(LIMIT_EXCEEDED, message)
}
