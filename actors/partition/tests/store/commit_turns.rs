//! Commit turns: a thread that serves connections commits small appends itself.

use super::*;
use pyralog_partition::take_commit_turns;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinSet, spawn_blocking, yield_now};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);

fn connection_runtime() -> Runtime {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        tokio::spawn(take_commit_turns());
        // The new task runs, so the thread takes turns from now on.
        yield_now().await;
    });
    runtime
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn requests_that_are_ready_together_share_a_sync() {
    let running = StoreFixture::new().start().await.unwrap();
    let mut requests = Vec::new();
    for number in 1..=20 {
        let writer = running.open(PartitionId::new(number, 0), Durability::Fsync).await;
        requests.push(CommitterRequest::Append(writer.request(batch(b"value"))));
    }
    let before = running.store.metrics().rounds;
    let store = running.store.clone();
    let append_all = move || {
        connection_runtime().block_on(async move {
            // One task for each request, as one for each connection.
            let mut appends = JoinSet::new();
            for request in requests {
                let store = store.clone();
                appends.spawn(async move { store.submit(request).await.unwrap() });
            }
            appends.join_all().await
        })
    };
    let responses = timeout(TIMEOUT, spawn_blocking(append_all)).await.unwrap().unwrap();
    assert_eq!(responses.len(), 20);
    assert!(responses.iter().all(|response| matches!(response, CommitterResponse::Appended(_))));
    assert_eq!(running.store.metrics().rounds, before + 1);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
#[expect(clippy::async_yields_async, reason = "the response comes after the end of the runtime")]
async fn the_committer_finishes_the_requests_of_a_thread_that_ends() {
    let running = StoreFixture::new().start().await.unwrap();
    let writer = running.writer().await;
    let request = CommitterRequest::Append(writer.request(batch(b"value")));
    let store = running.store.clone();
    let submit_and_end = move || {
        connection_runtime().block_on(async move {
            let slot = store.reserve(&writer.log).await.unwrap();
            slot.submit(request, None)
        })
    };
    let response = spawn_blocking(submit_and_end).await.unwrap();
    let response = timeout(TIMEOUT, response).await.unwrap().unwrap();
    assert!(matches!(response, CommitterResponse::Appended(_)), "{response:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_thread_goes_on_during_the_sync_of_a_delegated_request() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    let request = CommitterRequest::Append(writer.request(batch(b"value")));
    let (store, disk) = (running.store.clone(), fixture.disk.clone());
    disk.set_sync_time(Duration::from_secs(3));
    let submit = move || {
        connection_runtime().block_on(async move {
            let slot = store.reserve(&writer.log).await.unwrap();
            store.delegate_commits(true);
            let mut response = slot.submit(request, None);
            let early = timeout(Duration::from_millis(100), &mut response).await;
            assert!(early.is_err(), "the timer has waited for the sync");
            disk.set_sync_time(Duration::ZERO);
            response.await.unwrap()
        })
    };
    let response = timeout(TIMEOUT, spawn_blocking(submit)).await.unwrap().unwrap();
    assert!(matches!(response, CommitterResponse::Appended(_)), "{response:?}");
}
