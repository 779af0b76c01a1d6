//! An HTTP server around a function, for the services that nodes call.

use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread;

/// A whole request.
#[derive(Debug, Clone, Default)]
pub struct ServerRequest {
    /// Such as `PUT`.
    pub method: String,
    /// It is decoded, and has no query.
    pub path: String,
    /// The decoded parameters.
    pub query: BTreeMap<String, String>,
    /// The names are in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Vec<u8>,
}

/// A response. The server adds the length of its body.
#[derive(Debug, Clone)]
pub struct ServerResponse {
    /// Such as 200.
    pub status: u16,
    /// Names and values.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl ServerResponse {
    /// A response without headers.
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> ServerResponse {
        ServerResponse { status, headers: Vec::new(), body: body.into() }
    }
}

type Respond = dyn Fn(ServerRequest) -> Option<ServerResponse> + Send + Sync;

/// Serves each connection on a thread, until the test ends. A response of `None` closes the connection.
pub fn serve_http(
    respond: impl Fn(ServerRequest) -> Option<ServerResponse> + Send + Sync + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (address, respond) = (listener.local_addr().expect("it is bound"), Arc::new(respond));
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let respond = Arc::clone(&respond);
            thread::spawn(move || serve_connection(stream, &*respond));
        }
    });
    address
}

/// A killed client leaves an incomplete request, which has no effect.
fn serve_connection(stream: impl Read + Write, respond: &Respond) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = read_request(&mut stream)?;
        let has_body = request.method != "HEAD";
        let Some(ServerResponse { status, headers, body }) = respond(request) else {
            return Ok(());
        };
        let headers =
            String::from_iter(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        let head =
            format!("HTTP/1.1 {status} -\r\n{headers}content-length: {}\r\n\r\n", body.len());
        stream
            .get_mut()
            .write_all(&[head.as_bytes(), if has_body { &body } else { &[] }].concat())?;
    }
}

fn read_request(stream: &mut impl BufRead) -> io::Result<ServerRequest> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let mut words = head.split(' ');
    let (method, target) = words.next().zip(words.next()).ok_or(io::ErrorKind::InvalidData)?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<_, _> =
        headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body =
        vec![0; headers.get("content-length").and_then(|text| text.parse().ok()).unwrap_or(0)];
    stream.read_exact(&mut body)?;
    Ok(ServerRequest {
        method: method.to_owned(),
        path: percent_decode_str(path).decode_utf8_lossy().into_owned(),
        query: url::form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
        headers,
        body,
    })
}
