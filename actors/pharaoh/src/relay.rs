//! Lets a Pyramid that reaches no Obelisk ask through its neighbours, where no other node can ask in its place.

use crate::codec::{decode_request, decode_result, encode_request, encode_result};
use crate::pharaoh::Pharaoh;
use crate::protocol::{ObeliskRequest, ObeliskResponse, ObeliskResult};
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_model::ErrorCode;
use serde::{Deserialize, Serialize};
use std::pin::pin;
use std::time::Duration;

/// How long the Obelisks have before the neighbours are asked too, and how long they have for a neighbour.
const OBELISK_TIMEOUT: Duration = Duration::from_millis(500);

/// An encoded request to the Obelisks. The response is the encoded result.
#[derive(Debug, Serialize, Deserialize)]
struct RelayRequest(Vec<u8>);

impl NodeRequest for RelayRequest {
    const SERVICE: CallServiceId = CallServiceId::ObeliskRelay;
    type Response = Vec<u8>;
}

impl Pharaoh {
    /// Like `call`, but also through the neighbours if no Obelisk answers soon. The request can run several times.
    ///
    /// # Errors
    /// As `call`.
    pub async fn call_or_relay(&self, request: ObeliskRequest, timeout: Duration) -> ObeliskResult {
        let mut own = pin!(self.call(request.clone(), timeout));
        match tokio::time::timeout(OBELISK_TIMEOUT, &mut own).await {
            Ok(Err(error)) if error.code == ErrorCode::ObeliskAway => {
                self.relay(request).await.ok_or(error)
            }
            Ok(result) => result,
            Err(_) => tokio::select! {
                Some(response) = self.relay(request) => Ok(response),
                result = own => result,
            },
        }
    }

    async fn relay(&self, request: ObeliskRequest) -> Option<ObeliskResponse> {
        // The Obelisk compares its directory with that of this node, not of the neighbour.
        let request = self.with_directory_version(request, OBELISK_TIMEOUT).await.ok()?;
        for link in self.neighbours().into_iter().filter_map(|node| self.pyramid_link(node)) {
            let result = link.request(RelayRequest(encode_request(&request)), OBELISK_TIMEOUT * 2);
            if let Ok(Ok(response)) = result.await.map(|result| decode_result(&result)) {
                return Some(response);
            }
        }
        None
    }

    pub(crate) fn offer_relay(&self, links: &Links) {
        let pharaoh = self.clone();
        links.answer(move |RelayRequest(request)| {
            let pharaoh = pharaoh.clone();
            let call =
                async move { pharaoh.call(decode_request(&request)?, OBELISK_TIMEOUT).await };
            async move { encode_result(&call.await) }
        });
    }
}
