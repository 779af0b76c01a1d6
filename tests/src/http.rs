//! A minimal HTTP client.

use crate::postgres::Socket;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(90);

/// A response.
#[derive(Debug, Clone)]
pub struct HttpResponse {
    /// The status, such as 200.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body as text.
    pub body: String,
}

impl HttpResponse {
    /// Parses the body as JSON.
    pub fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.body).with_context(|| format!("not JSON: {}", self.body))
    }

    /// The value of a metric without labels, if the body is that of `/metrics`.
    pub fn metric(&self, name: &str) -> Result<u64> {
        let value = self.body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("no {name} in {}", self.body))?.parse()?)
    }
}

/// Sends a GET request.
pub fn get(address: SocketAddr, path: &str) -> Result<HttpResponse> {
    request(address, "GET", path, None)
}

/// Like `get`, with one more header.
pub fn get_with_header(
    address: SocketAddr,
    path: &str,
    (name, value): (&str, &str),
) -> Result<HttpResponse> {
    exchange(address, "GET", path, &format!("{name}: {value}\r\n"), None)
}

/// Sends a POST request with a JSON body.
pub fn post(address: SocketAddr, path: &str, body: &Value) -> Result<HttpResponse> {
    request(address, "POST", path, Some(body.to_string()))
}

/// Like `post`, with one more header.
pub fn post_with_header(
    address: SocketAddr,
    path: &str,
    body: &Value,
    (name, value): (&str, &str),
) -> Result<HttpResponse> {
    exchange(address, "POST", path, &format!("{name}: {value}\r\n"), Some(body.to_string()))
}

/// Sends a request on a new connection.
pub fn request(
    address: SocketAddr,
    method: &str,
    path: &str,
    body: Option<String>,
) -> Result<HttpResponse> {
    exchange(address, method, path, "", body)
}

/// Like `request`. Each line of `headers` ends with CRLF.
pub fn exchange(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &str,
    body: Option<String>,
) -> Result<HttpResponse> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    send(&mut stream, address, method, path, headers, body)?;
    receive(&mut stream)
}

/// Sends the request of `exchange` on any connection to `address`, such as one with TLS.
pub fn send(
    stream: &mut dyn Write,
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &str,
    body: Option<String>,
) -> Result<()> {
    let body = body.unwrap_or_default();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n{headers}content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    Ok(stream.write_all(request.as_bytes())?)
}

/// Reads the response to `send`, until the server closes the connection.
pub fn receive(stream: &mut dyn Read) -> Result<HttpResponse> {
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        // A server need not announce the end of TLS.
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error.into()),
        _ => parse(&String::from_utf8_lossy(&bytes)),
    }
}

fn parse(text: &str) -> Result<HttpResponse> {
    let (head, body) = text.split_once("\r\n\r\n").context("no end of the head")?;
    let status = head.split(' ').nth(1).context("no status")?.parse()?;
    let chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    let body = if chunked { unchunk(body).context("bad chunks")? } else { body.to_owned() };
    Ok(HttpResponse { status, head: head.to_owned(), body })
}

fn unchunk(mut rest: &str) -> Option<String> {
    let mut body = String::new();
    loop {
        let (length, after) = rest.split_once("\r\n")?;
        let length = usize::from_str_radix(length.trim(), 16).ok()?;
        if length == 0 {
            return Some(body);
        }
        body.push_str(after.get(..length)?);
        rest = after.get(length + 2..)?;
    }
}

/// A persistent connection, for clients that send many requests.
#[derive(Debug)]
pub struct HttpConnection {
    stream: BufReader<Box<dyn Socket>>,
    /// Each line ends with CRLF.
    headers: String,
}

impl HttpConnection {
    /// Connects. No response may take longer than `timeout`.
    pub fn connect(address: SocketAddr, timeout: Duration) -> Result<HttpConnection> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        Ok(HttpConnection::of(stream, ""))
    }

    /// Sends these headers with each request on any connection. Each line ends with CRLF.
    pub fn of(socket: impl Socket + 'static, headers: &str) -> HttpConnection {
        HttpConnection { stream: BufReader::new(Box::new(socket)), headers: headers.to_owned() }
    }

    /// Sends a POST request. The response must have a content length. After an error the
    /// connection must not be used again.
    pub fn post(&mut self, path: &str, body: &Value) -> Result<HttpResponse> {
        let body = body.to_string();
        let request = format!(
            "POST {path} HTTP/1.1\r\nhost: tests\r\n{}content-type: application/json\r\n\
             content-length: {}\r\n\r\n{body}",
            self.headers,
            body.len()
        );
        self.stream.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.stream.read_line(&mut head)? > 0, "the connection was closed");
        }
        let length = head.lines().find_map(|line| {
            let (name, value) = line.split_once(": ")?;
            name.eq_ignore_ascii_case("content-length").then(|| value.parse())
        });
        let mut body = vec![0; length.context("no length")??];
        self.stream.read_exact(&mut body)?;
        let status = head.split(' ').nth(1).context("no status")?.parse()?;
        Ok(HttpResponse { status, head, body: String::from_utf8(body)? })
    }
}
