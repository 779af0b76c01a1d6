//! Requests are read completely, however the stream is split.

use super::*;
use proptest::prelude::*;

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as i32).to_be_bytes(), body].concat()
}

async fn no_permits(_: usize) {}

/// Reads all requests in `stream`, which arrives in chunks of `chunk_bytes`.
async fn read_all(stream: &[u8], chunk_bytes: usize) -> (Vec<Vec<u8>>, Option<FrameError>) {
    let mut reader = chunked(stream, chunk_bytes);
    let mut frames = FrameReader::new(&mut reader, 1 << 20, TRANSFER_TIMEOUT);
    let mut all = Vec::new();
    while frames.wait_for_data().await.unwrap() {
        match frames.read_frame(no_permits).await {
            Ok((frame, ())) => all.push(frame.to_vec()),
            Err(error) => return (all, Some(error)),
        }
    }
    (all, None)
}

fn chunked(stream: &[u8], chunk_bytes: usize) -> impl AsyncRead + Unpin {
    let chunks = stream.chunks(chunk_bytes).map(<[u8]>::to_vec).collect::<Vec<_>>();
    chunks
        .into_iter()
        .fold(Box::new(tokio::io::empty()) as Box<dyn AsyncRead + Unpin>, |before, chunk| {
            Box::new(before.chain(std::io::Cursor::new(chunk)))
        })
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(future)
}

proptest! {
    #[test]
    fn requests_are_complete_however_the_stream_is_split(
        bodies in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 8..300), 0..8),
        chunk_bytes in 1_usize..700,
    ) {
        let stream: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        let (all, error) = block_on(read_all(&stream, chunk_bytes));
        prop_assert!(error.is_none());
        prop_assert_eq!(all, bodies);
    }
}

#[test]
fn large_requests_are_complete() {
    let body: Vec<u8> = (0..700_000_u32).map(|at| at as u8).collect();
    let stream = [framed(&body), framed(b"12345678"), framed(&body)].concat();
    let (all, error) = block_on(read_all(&stream, 5_000));
    assert!(error.is_none());
    assert!(all == [body.clone(), b"12345678".to_vec(), body]);
}

#[test]
fn invalid_lengths_and_short_streams_are_errors() {
    let refused = |head: [u8; 4]| match block_on(read_all(&head, 4)).1 {
        Some(FrameError::Close(reason)) => reason,
        other => panic!("{other:?}"),
    };
    for claimed in [-1, 0, 7, i32::MIN] {
        assert_eq!(refused(claimed.to_be_bytes()), CloseReason::FrameLength(claimed));
    }
    for claimed in [(1 << 20) + 1, i32::MAX] {
        let (bytes, bytes_max) = (claimed as usize, 1 << 20);
        assert_eq!(refused(claimed.to_be_bytes()), CloseReason::TooLarge { bytes, bytes_max });
    }
    assert_eq!(refused(*b"GET "), CloseReason::OtherProtocol("HTTP"));
    assert_eq!(refused([0x16, 3, 1, 2]), CloseReason::OtherProtocol("TLS"));
    let cut = &framed(&[0; 100])[..50];
    assert!(matches!(block_on(read_all(cut, 50)).1, Some(FrameError::Io(_))));
    assert!(matches!(block_on(read_all(&[0, 0], 2)).1, Some(FrameError::Io(_))));
}

#[pyralog_scheduler::test]
fn a_request_that_does_not_arrive_in_time_is_an_error() {
    block_on(async {
        let (mut client, server) = tokio::io::duplex(64);
        tokio::io::AsyncWriteExt::write_all(&mut client, &framed(&[0; 100])[..20]).await.unwrap();
        let mut frames = FrameReader::new(server, 1 << 20, Duration::from_millis(10));
        assert!(frames.wait_for_data().await.unwrap());
        assert!(matches!(frames.read_frame(no_permits).await, Err(FrameError::Timeout)));
    });
}

#[test]
fn a_request_of_several_timed_transfers_is_complete() {
    let body: Vec<u8> = (0..2 * TIMED_TRANSFER_BYTES + 5).map(|at| (at / 3) as u8).collect();
    let stream = framed(&body);
    let mut frames = FrameReader::new(&stream[..], 1 << 30, TRANSFER_TIMEOUT);
    let frame = block_on(async {
        assert!(frames.wait_for_data().await.unwrap());
        frames.read_frame(no_permits).await.unwrap()
    });
    assert!(frame.0 == body);
}
