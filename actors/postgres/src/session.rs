//! A connection after its login. It handles one message at a time.
//!
//! - `preparing`: prepared statements, and the portals that bind their parameters.
//! - `executing`: runs a portal, which may be a query or a command of the session.
//! - `results`: sends rows to the client.
//!
//! Nothing is written, so a transaction only decides how long portals live, and whether queries share a
//! snapshot. An error does not abort it.

mod executing;
mod preparing;
mod results;

use crate::error::{IDLE_TRANSACTION, SqlError, SqlResult};
use crate::requests::Request;
use crate::responses::Signal;
use crate::settings::{IDLE_TIMEOUT, STATEMENT_TIMEOUT, SessionSettings};
use crate::startup::Login;
use crate::statements::{Command, split};
use preparing::{Portal, PreparedStatement};
use pyralog_behaviour::Vitals;
use pyralog_query::{PostgresParameter, PostgresQuery, Queries, RunOptions};
use results::Client;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

const MESSAGE_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Session {
    client: Client,
    queries: Queries,
    settings: SessionSettings,
    statements: BTreeMap<String, PreparedStatement>,
    /// A cursor is a portal too.
    portals: BTreeMap<String, Portal>,
    is_in_transaction: bool,
    /// Runs the queries of the transaction, from its first one on.
    transaction_queries: Option<Queries>,
}

impl Session {
    /// `cancelled` changes when another connection sends `key`.
    pub(crate) fn new(
        login: Login,
        queries: Queries,
        key: u64,
        cancelled: watch::Receiver<()>,
    ) -> Session {
        let Login { mut wire, caller, mut settings } = login;
        Arc::make_mut(&mut settings.session).process_id = (key >> 32) as i32;
        wire.out.cancel_key(key);
        let (client, statements, portals) =
            (Client { wire, caller, cancelled, deadline: None }, BTreeMap::new(), BTreeMap::new());
        Session {
            client,
            queries,
            settings,
            statements,
            portals,
            is_in_transaction: false,
            transaction_queries: None,
        }
    }

    pub(crate) async fn run(mut self, vitals: &Vitals) {
        if let Err(error) = self.serve(vitals).await {
            self.portals.clear();
            self.client.wire.close_with(error).await;
        }
    }

    async fn serve(&mut self, vitals: &Vitals) -> SqlResult<()> {
        self.ready();
        // After an error, all messages up to the next Sync are skipped.
        let mut has_failed = false;
        loop {
            vitals.set_state(if self.is_in_transaction { "in-transaction" } else { "idle" });
            let idle_max = self.settings.timeout(IDLE_TIMEOUT).filter(|_| self.is_in_transaction);
            let received = self.client.wire.receive(MESSAGE_BYTES_MAX);
            let (tag, body) = match idle_max {
                None => received.await?,
                Some(limit) => timeout(limit, received).await.map_err(|_| {
                    SqlError::new(
                        IDLE_TRANSACTION,
                        format!("the transaction was idle for {limit:?} ({IDLE_TIMEOUT})"),
                    )
                })??,
            };
            vitals.set_state("active");
            vitals.handled();
            self.start_statement_timeout();
            self.client.cancelled.mark_unchanged();
            let body = self.client.wire.out.encoding.decode_statement(tag, &body);
            let handled = match Request::decode(tag, &body) {
                Ok(Request::Terminate) => return Ok(self.client.wire.flush().await?),
                _ if has_failed && tag != b'S' => continue,
                Ok(request) => self.handle(request).await,
                Err(error) => Err(error),
            };
            has_failed = handled.is_err();
            match handled {
                Err(error) if error.is_fatal => return Err(error),
                Err(error) => {
                    // The message can quote records, which a reader of the tree may have no right to see.
                    vitals.set_last_error(&format!("SQLSTATE {}", error.state));
                    self.client.wire.out.error(&error);
                }
                Ok(()) => {}
            }
            if matches!(tag, b'Q' | b'S') {
                has_failed = false;
                self.ready();
            }
            self.client.end_step().await?;
        }
    }

    async fn handle(&mut self, request: Request<'_>) -> SqlResult<()> {
        self.client.caller.check_again().map_err(|error| SqlError::from(error).fatal())?;
        match request {
            Request::Query(sql) => self.simple_query(sql).await?,
            Request::Parse { statement, sql, types } => self.parse(statement, sql, &types).await?,
            Request::Bind(bind) => self.bind(bind)?,
            Request::DescribeStatement(name) => self.describe_statement(name).await?,
            Request::DescribePortal(name) => self.describe_portal(name).await?,
            Request::Execute { portal, rows_max: 0 } => self.execute(portal, usize::MAX).await?,
            Request::Execute { portal, rows_max } => {
                self.execute(portal, rows_max as usize).await?
            }
            Request::CloseStatement(name) => {
                self.statements.remove(name);
                self.client.wire.out.signal(Signal::CloseComplete);
            }
            Request::ClosePortal(name) => {
                self.portals.remove(name);
                self.client.wire.out.signal(Signal::CloseComplete);
            }
            Request::Flush => self.client.wire.flush().await?,
            Request::Sync | Request::Terminate => {}
        }
        Ok(())
    }

    async fn simple_query(&mut self, sql: &str) -> SqlResult<()> {
        if split(sql).next().is_none() {
            self.client.wire.out.signal(Signal::EmptyQuery);
        }
        for statement in split(sql) {
            self.start_statement_timeout();
            self.portals.insert(String::new(), Portal::new(Command::parse(statement)?));
            if self.open("").await?.is_some() {
                self.describe_portal("").await?;
            }
            self.execute("", usize::MAX).await?;
            self.client.end_step().await?;
        }
        Ok(())
    }

    /// Each `FETCH` from a cursor has its own time.
    fn start_statement_timeout(&mut self) {
        let limit = self.settings.timeout(STATEMENT_TIMEOUT);
        self.client.deadline =
            limit.and_then(|limit| Some((Instant::now().checked_add(limit)?, limit)));
    }

    /// The handle for the next query that reads rows.
    fn queries_for_rows(&mut self) -> Queries {
        // Without `BEGIN`, the statements of one message, or up to one Sync, are a transaction.
        if !self.is_in_transaction && !self.settings.is_repeatable_read() {
            return self.queries.clone();
        }
        let first = || match self.settings.is_repeatable_read() {
            true => self.queries.with_one_snapshot(),
            false => self.queries.clone(),
        };
        self.transaction_queries.get_or_insert_with(first).clone()
    }

    fn ready(&mut self) {
        if !self.is_in_transaction {
            self.end_transaction();
        }
        self.settings.apply_encoding(&mut self.client.wire.out);
        self.client.wire.out.ready(self.is_in_transaction);
    }

    fn end_transaction(&mut self) {
        (self.is_in_transaction, self.transaction_queries) = (false, None);
        self.portals.retain(|_, portal| portal.is_held);
        self.settings.end_transaction();
    }

    fn query(
        &self,
        sql: &str,
        parameters: Vec<Option<PostgresParameter>>,
    ) -> (PostgresQuery, RunOptions) {
        let query = PostgresQuery {
            sql: sql.to_owned(),
            parameters,
            session: Arc::clone(&self.settings.session),
        };
        (query, RunOptions { time_max: None, caller: self.client.caller.clone() })
    }
}
