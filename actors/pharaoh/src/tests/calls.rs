//! Calls to an Obelisk that is down for a moment or loses responses.

use super::node::{Fixture, STORE, node_start};
use crate::simulated::SimBehaviour;
use crate::{CALL_TIMEOUT, ObeliskRequest, Pharaoh, PharaohOptions};
use pyralog_env::sim::SimEntropy;
use std::sync::Arc;

fn client(fixture: &Fixture) -> Pharaoh {
    Pharaoh::new(PharaohOptions {
        endpoints: vec![fixture.obelisk.endpoint()],
        hub: Default::default(),
        clock: Arc::clone(&fixture.clock),
        entropy: Arc::new(SimEntropy::new(1)),
    })
}

#[pyralog_scheduler::test]
async fn calls_survive_a_short_restart() {
    let fixture = Fixture::new(1);
    let pharaoh = client(&fixture);
    fixture.obelisk.set_behaviour(SimBehaviour::Unavailable);
    let asking = tokio::spawn({
        let pharaoh = pharaoh.clone();
        async move { pharaoh.call(ObeliskRequest::Status, CALL_TIMEOUT).await }
    });
    while fixture.obelisk.request_count() == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
    asking.await.unwrap().unwrap();
}

#[pyralog_scheduler::test]
async fn joining_is_repeated_until_a_response_arrives() {
    let fixture = Fixture::new(1);
    let pharaoh = client(&fixture);
    fixture.obelisk.set_behaviour(SimBehaviour::LosesResponses);
    let joining = tokio::spawn({
        let pharaoh = pharaoh.clone();
        async move { pharaoh.join(node_start(STORE, "one", &[], 1)).await }
    });
    while fixture.obelisk.directory().nodes().count() == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
    let membership = joining.await.unwrap().unwrap();
    let directory = fixture.obelisk.directory();
    let node = directory.node(membership.node).unwrap();
    assert_eq!(node.incarnation, membership.incarnation);
    assert_eq!(directory.nodes().count(), 1);
    assert_eq!(membership.incarnation.0, 1, "repeated requests register one start");
}
