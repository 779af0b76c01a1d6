//! Measures how 100,000 failing requests of one durable actor delay the others. `tests/speed/durable` runs it.

use futures::future::try_join_all;
use pyralog::{CommandEffects, DurableActor, HttpRequest, HttpResult, Pyralog};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, interval_at, sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Each of these actors makes a request at this interval.
const OTHERS: u32 = 64;
const INTERVAL: Duration = Duration::from_millis(250);
const PHASE: Duration = Duration::from_secs(15);
const FAILING_REQUESTS: u32 = 100_000;
const REQUESTS_PER_COMMAND: u32 = 1_000;

/// Requests a URL several times, and counts the results.
struct Fetcher;

impl DurableActor for Fetcher {
    const KIND: &'static str = "fetcher";
    type State = u64;
    type Command = (String, u32);
    type Event = ();
    type Reply = u64;

    fn decide(results: &u64, (url, count): (String, u32), effects: &mut CommandEffects<()>) -> u64 {
        (0..count).for_each(|_| effects.request("page", HttpRequest::get(&url)));
        *results
    }

    fn on_response(_: &u64, _: &str, _: HttpResult, effects: &mut CommandEffects<()>) {
        effects.event(());
    }

    fn apply(results: &mut u64, (): &()) {
        *results += 1;
    }
}

/// Serves at `address`, which must be in `outbound_hosts`.
pub async fn run(node: &Pyralog, address: &str) -> anyhow::Result<()> {
    let listener = TcpListener::bind(address).await?;
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(answer(connection));
        }
    });
    node.host::<Fetcher>().await?;
    let healthy = format!("http://{address}/healthy");
    for phase in ["warm-up", "alone", "alone"] {
        measure(node, &healthy, phase).await?;
    }
    for _ in 0..FAILING_REQUESTS / REQUESTS_PER_COMMAND {
        let command = (format!("http://{address}/failing"), REQUESTS_PER_COMMAND);
        node.durable::<Fetcher>("failing").call(command, TIMEOUT).await?;
    }
    for _ in 0..4 {
        measure(node, &healthy, "beside the failing requests").await?;
    }
    Ok(())
}

/// Only the path `/failing` gets the status 500.
async fn answer(connection: TcpStream) -> std::io::Result<()> {
    let (mut connection, mut head) = (BufReader::new(connection), String::new());
    while connection.read_line(&mut head).await? > 0 {
        if head.ends_with("\r\n\r\n") {
            let status = if head.starts_with("GET /failing ") { 500 } else { 200 };
            let response = format!("HTTP/1.1 {status} -\r\ncontent-length: 0\r\n\r\n");
            connection.write_all(response.as_bytes()).await?;
            head.clear();
        }
    }
    Ok(())
}

/// Prints the times until a command is committed, and until the result of its request is.
async fn measure(node: &Pyralog, url: &str, phase: &str) -> anyhow::Result<()> {
    let (began, failures) = (Instant::now(), node.durable_metrics().request_failures);
    let client = async |number: u32| {
        let (fetcher, mut times) = (node.durable::<Fetcher>(&number.to_string()), Vec::new());
        let mut ticks = interval_at(began + INTERVAL * number / OTHERS, INTERVAL);
        while ticks.tick().await < began + PHASE {
            let sent = Instant::now();
            let earlier = fetcher.call((url.to_owned(), 1), TIMEOUT).await?;
            let committed = sent.elapsed();
            while fetcher.state(TIMEOUT).await? == earlier {
                sleep(Duration::from_millis(1)).await;
            }
            times.push([committed, sent.elapsed()]);
        }
        anyhow::Ok(times)
    };
    let times = timeout(PHASE + TIMEOUT, try_join_all((0..OTHERS).map(client))).await??.concat();
    let [command, result] = [0, 1].map(|step| {
        let mut times: Vec<Duration> = times.iter().map(|it| it[step]).collect();
        times.sort();
        format!("p50 {:.1?}, p99 {:.1?}", times[times.len() / 2], times[times.len() * 99 / 100])
    });
    let failures = node.durable_metrics().request_failures - failures;
    println!("{phase}: command {command}; result {result}; {failures} failed attempts");
    Ok(())
}
