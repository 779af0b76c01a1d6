//! An HTTP service on loopback that records its requests.

use anyhow::Result;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// A request, and the status of its response.
#[derive(Debug, Clone, Default)]
pub struct ServedRequest {
    /// Such as `POST /charges`.
    pub target: String,
    /// The names are in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: String,
    /// 0 if the connection was closed without a response.
    pub status: u16,
}

/// It runs until the process ends.
#[derive(Debug)]
pub struct RecordingService {
    /// Where it listens.
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<ServedRequest>>>,
}

impl RecordingService {
    /// `answer` returns the status and the body of a response. Each response has the header `Location: /moved`.
    pub fn start(
        answer: impl FnMut(&ServedRequest) -> (u16, String) + Send + 'static,
    ) -> Result<RecordingService> {
        RecordingService::start_slow(Duration::ZERO, "location: /moved", answer)
    }

    /// Like `start`. A response with the status 200 takes `delay`, and each response has this header.
    pub fn start_slow(
        delay: Duration,
        header: &'static str,
        answer: impl FnMut(&ServedRequest) -> (u16, String) + Send + 'static,
    ) -> Result<RecordingService> {
        let (listener, requests) = (TcpListener::bind("127.0.0.1:0")?, Arc::default());
        let service =
            RecordingService { address: listener.local_addr()?, requests: Arc::clone(&requests) };
        let answer = Arc::new(Mutex::new(answer));
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (answer, requests) = (Arc::clone(&answer), Arc::clone(&requests));
                // A client that is killed ends its thread with an error.
                thread::spawn(move || -> Result<()> {
                    let request = read_request(&stream)?;
                    let (status, body) = answer.lock().unwrap()(&request);
                    requests.lock().unwrap().push(ServedRequest { status, ..request });
                    if status == 200 {
                        thread::sleep(delay);
                    }
                    if status > 0 {
                        let headers = format!(
                            "connection: close\r\n{header}\r\ncontent-length: {}",
                            body.len()
                        );
                        stream.write_all(
                            format!("HTTP/1.1 {status} -\r\n{headers}\r\n\r\n{body}").as_bytes(),
                        )?;
                    }
                    Ok(())
                });
            }
        });
        Ok(service)
    }

    /// All requests so far.
    pub fn requests(&self) -> Vec<ServedRequest> {
        self.requests.lock().unwrap().clone()
    }
}

fn read_request(stream: &TcpStream) -> Result<ServedRequest> {
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    let (mut reader, mut request) = (BufReader::new(stream), ServedRequest::default());
    let mut lines = reader.by_ref().lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    request.target =
        first.strip_suffix(" HTTP/1.1").ok_or_else(|| anyhow::anyhow!("no request"))?.to_owned();
    while let Some((name, value)) = lines.next().transpose()?.unwrap_or_default().split_once(": ") {
        request.headers.insert(name.to_lowercase(), value.to_owned());
    }
    let mut body = vec![0; request.headers.get("content-length").map_or(Ok(0), |it| it.parse())?];
    reader.read_exact(&mut body)?;
    Ok(ServedRequest { body: String::from_utf8(body)?, ..request })
}
