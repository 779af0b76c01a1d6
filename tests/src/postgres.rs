//! A client of PostgreSQL's protocol that keeps values as the server has written them.

use anyhow::{Result, bail};
use bytes::{Buf, BufMut};
use std::io::{BufReader, Read, Write};

/// A connection, with or without TLS.
pub trait Socket: Read + Write + Send + Sync {}
impl<T: Read + Write + Send + Sync> Socket for T {}

impl std::fmt::Debug for dyn Socket {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Socket")
    }
}

/// A session.
#[derive(Debug)]
pub struct Client(BufReader<Box<dyn Socket>>);

/// All that the server has sent for a request.
#[derive(Debug, Default)]
pub struct Answer {
    /// The object ids of the columns' types.
    pub types: Vec<u32>,
    /// The values as text.
    pub rows: Vec<Vec<Option<String>>>,
    /// The messages of `COPY`.
    pub copied: Vec<Vec<u8>>,
    /// The SQLSTATE and the message of each notice.
    pub warnings: Vec<String>,
    /// The SQLSTATE and the message.
    pub error: Option<String>,
}

impl Client {
    /// `None` while the server starts.
    pub fn log_in(mut socket: impl Socket + 'static) -> Option<Client> {
        let startup = message(0, b"\0\x03\0\0user\0judge\0database\0postgres\0\0");
        socket.write_all(&startup[1..]).ok()?;
        let mut client = Client::of(socket);
        client.receive().error.is_none().then_some(client)
    }

    /// `respond` gets the kind and the text of each request for authentication, and returns the bytes to send.
    ///
    /// # Errors
    /// An error of the server begins with its SQLSTATE.
    pub fn log_in_as(
        socket: impl Socket + 'static,
        user: &str,
        mut respond: impl FnMut(u32, &str) -> Result<Vec<u8>>,
    ) -> Result<Client> {
        let startup = format!("\0\x03\0\0user\0{user}\0database\0postgres\0\0");
        let (mut client, mut head) = (Client::of(socket), [0; 5]);
        client.0.get_mut().write_all(&message(0, startup.as_bytes())[1..])?;
        loop {
            client.0.read_exact(&mut head)?;
            let mut body = vec![0; (&head[1..]).get_u32() as usize - 4];
            client.0.read_exact(&mut body)?;
            match head[0] {
                b'R' => {
                    let reply = respond((&body[..]).get_u32(), str::from_utf8(&body[4..])?)?;
                    client.0.get_mut().write_all(&reply)?;
                }
                b'E' => bail!("{}", report(&body)),
                b'Z' => return Ok(client),
                _ => {}
            }
        }
    }

    /// The connection, for a test that reads or writes single messages.
    pub fn stream(&mut self) -> &mut BufReader<Box<dyn Socket>> {
        &mut self.0
    }

    /// A session on a connection that has logged in already.
    pub fn of(socket: impl Socket + 'static) -> Client {
        Client(BufReader::new(Box::new(socket)))
    }

    /// Sends a simple query.
    pub fn run(&mut self, sql: &str) -> Answer {
        self.exchange(&message(b'Q', format!("{sql}\0").as_bytes()))
    }

    /// Sends one parameter as a text without a type, as JDBC and node-postgres do with times.
    pub fn run_with(&mut self, sql: &str, parameter: &str) -> Answer {
        let length = (parameter.len() as u32).to_be_bytes();
        let parse = message(b'P', format!("\0{sql}\0\0\0").as_bytes());
        let bind = message(
            b'B',
            &[&[0, 0, 0, 0, 0, 1], &length[..], parameter.as_bytes(), &[0, 0]].concat(),
        );
        self.exchange(&[parse, bind, message(b'E', &[0; 5]), message(b'S', &[])].concat())
    }

    /// The values of a statement that must succeed, without NULL.
    #[track_caller]
    pub fn values(&mut self, sql: &str) -> Vec<String> {
        let answer = self.run(sql);
        assert_eq!(answer.error, None, "{sql}");
        answer.rows.into_iter().flatten().flatten().collect()
    }

    /// The statement must fail with an error that contains `cause`.
    #[track_caller]
    pub fn fails(&mut self, sql: &str, cause: &str) {
        let error = self.run(sql).error;
        assert!(error.as_ref().is_some_and(|it| it.contains(cause)), "{sql}: {error:?}");
    }

    /// Sends any messages, and reads the answer.
    pub fn exchange(&mut self, request: &[u8]) -> Answer {
        self.0.get_mut().write_all(request).unwrap();
        self.receive()
    }

    /// Reads until the server is ready, or closes the connection after an error.
    pub fn receive(&mut self) -> Answer {
        let (mut answer, mut head) = (Answer::default(), [0; 5]);
        while self.0.read_exact(&mut head).is_ok() {
            let mut body = vec![0; (&head[1..]).get_u32() as usize - 4];
            self.0.read_exact(&mut body).unwrap();
            let rest = &mut &body[..];
            match head[0] {
                b'T' => answer.types = (0..rest.get_u16()).map(|_| column_type(rest)).collect(),
                b'D' => answer.rows.push((0..rest.get_u16()).map(|_| value(rest)).collect()),
                b'd' => answer.copied.push(body),
                b'N' => answer.warnings.push(report(&body)),
                b'E' => answer.error = Some(report(&body)),
                b'Z' => return answer,
                _ => {}
            }
        }
        assert!(answer.error.is_some(), "the server does not answer");
        answer
    }
}

/// Encodes a message.
pub fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag];
    bytes.put_u32(body.len() as u32 + 4);
    bytes.extend(body);
    bytes
}

fn column_type(rest: &mut &[u8]) -> u32 {
    while rest.get_u8() != 0 {}
    rest.copy_to_bytes(18).slice(6..).get_u32()
}

fn value(rest: &mut &[u8]) -> Option<String> {
    let length = rest.get_i32().try_into().ok()?;
    Some(String::from_utf8(rest.copy_to_bytes(length).into()).unwrap())
}

fn report(body: &[u8]) -> String {
    let fields = str::from_utf8(body).unwrap().split('\0');
    fields.filter_map(|field| field.strip_prefix(['C', 'M'])).collect::<Vec<_>>().join(" ")
}
