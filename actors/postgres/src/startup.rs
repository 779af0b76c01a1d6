//! The beginning of a connection: TLS, the parameters of the client, and its login.

use crate::error::{NOT_SUPPORTED, SqlError, SqlResult};
use crate::requests::Fields;
use crate::responses::Responses;
use crate::settings::SessionSettings;
use crate::wire::Wire;
use bytes::{BufMut, Bytes};
use pyralog_access::{Access, Caller, ClientInfo, SaslExchange, SaslStep};
use pyralog_listener::{Connection, IncomingConnection};
use pyralog_model::ADMIN;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const PROTOCOL: &str = "postgres";
const VERSION_3: u32 = 3 << 16;
const CANCEL_REQUEST: u32 = 1234 << 16 | 5678;
const TLS_REQUEST: u32 = 1234 << 16 | 5679;
const GSS_REQUEST: u32 = 1234 << 16 | 5680;
/// As in PostgreSQL.
const PACKET_BYTES_MAX: usize = 10_000;
/// Enough for a JWT with many claims.
const LOGIN_BYTES_MAX: usize = 32 << 10;
/// The password of this user is a token. No real user has a colon in its name.
const TOKEN_USER: &str = ":token";
const SCRAM: &str = "SCRAM-SHA-256";

/// The kinds of the server's authentication messages.
#[derive(Clone, Copy)]
enum Authentication {
    Ok = 0,
    Password = 3,
    Sasl = 10,
    SaslContinue = 11,
    SaslFinal = 12,
}

/// A client that has logged in.
pub(crate) struct Login {
    pub(crate) wire: Wire,
    pub(crate) caller: Caller,
    pub(crate) settings: SessionSettings,
}

/// Returns `None` if the client has only cancelled a query.
pub(crate) async fn run(
    incoming: IncomingConnection,
    access: &Access,
    cancel: impl FnOnce(u64),
) -> SqlResult<Option<Login>> {
    let (peer, local) = (incoming.peer().ip(), incoming.local().ip());
    let mut client = ClientInfo {
        address: peer.to_canonical(),
        protocol: PROTOCOL,
        has_tls: false,
        certificate: None,
    };
    let mut connection = incoming.open().await?;
    let (version, packet) = loop {
        match read_packet(&mut connection).await? {
            (TLS_REQUEST, _) if access.trust().is_some() && !client.has_tls => {
                connection.write_all(b"S").await?;
                (connection, client) = access.identify(connection, peer, local, PROTOCOL).await?;
                if !client.has_tls {
                    return Err(SqlError::protocol(
                        "the client has asked for TLS, and not begun it",
                    ));
                }
            }
            (TLS_REQUEST | GSS_REQUEST, _) => connection.write_all(b"N").await?,
            (CANCEL_REQUEST, key) => {
                cancel(u64::from_be_bytes(Fields(&key).array()?));
                // libpq reports an error unless the TLS session is closed.
                connection.shutdown().await?;
                return Ok(None);
            }
            startup => break startup,
        }
    };
    let mut wire = Wire::new(connection);
    match log_in(&mut wire, access, &client, version, &packet).await {
        Ok((caller, settings)) => Ok(Some(Login { wire, caller, settings })),
        Err(error) => {
            wire.close_with(error.clone()).await;
            Err(error)
        }
    }
}

/// Reads without a buffer, so that no plain bytes can pass for a part of the TLS session.
async fn read_packet(connection: &mut Connection) -> SqlResult<(u32, Vec<u8>)> {
    let length = connection.read_u32().await? as usize;
    if !(8..=PACKET_BYTES_MAX).contains(&length) {
        let error = SqlError::protocol(
            "this port has the PostgreSQL protocol, and this is no startup packet",
        );
        connection.write_all(&Responses::of_error(&error)).await?;
        return Err(error);
    }
    let (code, mut body) = (connection.read_u32().await?, vec![0; length - 8]);
    connection.read_exact(&mut body).await?;
    Ok((code, body))
}

async fn log_in(
    wire: &mut Wire,
    access: &Access,
    client: &ClientInfo,
    version: u32,
    packet: &[u8],
) -> SqlResult<(Caller, SessionSettings)> {
    if version >> 16 != 3 {
        return Err(SqlError::new(NOT_SUPPORTED, "only version 3 of the protocol is supported"));
    }
    let (mut fields, mut parameters) = (Fields(packet), Vec::new());
    while let name = fields.text()?
        && !name.is_empty()
    {
        parameters.push((name, fields.text()?));
    }
    let extensions: Vec<_> = parameters
        .extract_if(.., |(name, _)| name.starts_with("_pq_."))
        .map(|(name, _)| name)
        .collect();
    if version != VERSION_3 || !extensions.is_empty() {
        wire.out.protocol_version(VERSION_3, &extensions);
    }
    let user = parameters.iter().find(|(name, _)| *name == "user").map_or("", |(_, user)| user);
    let caller = authenticate(wire, access, client, user).await?;
    send(wire, Authentication::Ok, "");
    let user =
        if caller.is_anonymous() { user } else { caller.principal().trim_start_matches("User:") };
    let settings = SessionSettings::new(user, &parameters, &mut wire.out)?;
    Ok((caller, settings))
}

async fn authenticate(
    wire: &mut Wire,
    access: &Access,
    client: &ClientInfo,
    user: &str,
) -> SqlResult<Caller> {
    if user == TOKEN_USER || (user == ADMIN && access.is_secure()) {
        client.check_is_private()?;
        let password = ask(wire, Authentication::Password, "").await?;
        return Ok(access.login_with_token(client, Fields(&password).text()?).await?);
    } else if access.is_secure() {
        client.check_is_private()?;
    }
    // Every client names a user. A node that is not secure asks only the users that it has for a password.
    let needs_password = access.is_secure() || access.state().users().contains_key(user);
    if !needs_password
        || client.certificate.as_ref().is_some_and(|it| it.common_name.as_deref() == Some(user))
    {
        return Ok(access.login_without_credentials(client).await?);
    }
    let first = ask(wire, Authentication::Sasl, &format!("{SCRAM}\0\0")).await?;
    let mut fields = Fields(&first);
    if fields.text()? != SCRAM {
        return Err(SqlError::protocol(format!("the only SASL mechanism is {SCRAM}")));
    }
    let mut step = SaslExchange::scram_sha_256_of(user)
        .step(access, client, fields.value()?.unwrap_or_default())
        .await?;
    loop {
        match step {
            SaslStep::Continue(exchange, challenge) => {
                let answer = ask(wire, Authentication::SaslContinue, &challenge).await?;
                step = exchange.step(access, client, &answer).await?;
            }
            SaslStep::Done(caller, proof) => {
                send(wire, Authentication::SaslFinal, &proof);
                return Ok(caller);
            }
        }
    }
}

fn send(wire: &mut Wire, kind: Authentication, data: &str) {
    wire.out.message(b'R', |body| {
        body.put_u32(kind as u32);
        body.extend(data.as_bytes());
    });
}

async fn ask(wire: &mut Wire, kind: Authentication, data: &str) -> SqlResult<Bytes> {
    send(wire, kind, data);
    match wire.receive(LOGIN_BYTES_MAX).await? {
        (b'p', answer) => Ok(answer),
        _ => Err(SqlError::protocol("the client must log in first")),
    }
}
