//! A bucket with faults. The nodes reach it with the product's client of S3.

mod s3;

pub use s3::StoredObject;

use crate::hold::{Hold, Holds};
use crate::{ServerRequest, ServerResponse, advance, new_folder, serve_http};
use s3::{ObjectMap, S3_BUCKET};
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A request of a node to the bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketCall {
    /// The name of the node.
    pub node: String,
    /// GET, HEAD, PUT, COPY, LIST or DELETE.
    pub verb: &'static str,
    /// The name of the object, or the prefix of a listing. A deletion of several objects has the first name.
    pub name: String,
    /// The id of the key that has signed the request.
    pub key_id: String,
    /// The status of the response, once the request has taken effect.
    pub status: Option<u16>,
}

impl BucketCall {
    /// True if it has this verb, and its name begins with `prefix`.
    pub fn matches(&self, verb: &str, prefix: &str) -> bool {
        self.verb == verb && self.name.starts_with(prefix)
    }
}

/// What happens to a request instead of its usual response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketFault {
    /// The connection is closed, and the request has no effect.
    Down,
    /// The request has no effect and gets no response.
    Hang,
    /// The request takes effect, and then the connection is closed.
    LoseAnswer,
    /// The request has no effect, and gets this status with this error code of S3.
    Refuse(u16, &'static str),
    /// The request is served after this time.
    Delay(Duration),
    /// A PUT replaces an object although it must only create one.
    IgnoreCondition,
}

type FaultRule = dyn Fn(&BucketCall) -> Option<BucketFault> + Send + Sync;

/// Clones are the same bucket.
#[derive(Clone)]
pub struct Bucket(Arc<SharedBucket>);

struct SharedBucket {
    objects: Mutex<ObjectMap>,
    calls: Mutex<Vec<BucketCall>>,
    rule: Mutex<Arc<FaultRule>>,
    holds: Holds<BucketCall, BucketFault>,
    /// Each node has a server of its own, so that the bucket knows who has sent a request.
    servers: Mutex<BTreeMap<String, SocketAddr>>,
    key_file: String,
}

impl Bucket {
    /// The names of all objects of the nodes begin with this and a slash.
    pub const PREFIX: &str = "some/prefix";

    /// An empty bucket.
    pub fn start() -> Bucket {
        let key_file = new_folder("bucket").join("key");
        fs::write(&key_file, "aws_access_key_id = tester\naws_secret_access_key = secret\n")
            .unwrap();
        fs::set_permissions(&key_file, fs::Permissions::from_mode(0o600)).unwrap();
        Bucket(Arc::new(SharedBucket {
            objects: Mutex::default(),
            calls: Mutex::default(),
            rule: Mutex::new(Arc::new(|_| None)),
            holds: Holds::new(),
            servers: Mutex::default(),
            key_file: key_file.display().to_string(),
        }))
    }

    /// The settings with which this node, or a command, reaches the bucket.
    pub fn settings(&self, node: &str) -> [(&'static str, String); 3] {
        let mut servers = self.0.servers.lock().unwrap();
        let address = *servers.entry(node.to_owned()).or_insert_with(|| {
            let (bucket, node) = (self.clone(), node.to_owned());
            serve_http(move |request| bucket.respond(&node, &request))
        });
        [
            ("tier_url", format!("s3://{S3_BUCKET}/{}", Bucket::PREFIX)),
            ("tier_endpoint", format!("http://{address}")),
            ("tier_key_file", self.0.key_file.clone()),
        ]
    }

    /// All objects by name, to read or change. No request is served while the guard exists.
    pub fn objects(&self) -> MutexGuard<'_, BTreeMap<String, StoredObject>> {
        self.0.objects.lock().unwrap()
    }

    /// The sorted names that begin with `prefix`.
    pub fn names(&self, prefix: &str) -> Vec<String> {
        self.objects().keys().filter(|name| name.starts_with(prefix)).cloned().collect()
    }

    /// Removes the objects whose names begin with `prefix`, and returns them.
    pub fn remove(&self, prefix: &str) -> BTreeMap<String, StoredObject> {
        self.objects().extract_if(.., |name, _| name.starts_with(prefix)).collect()
    }

    /// All requests so far, in the order of their arrival.
    pub fn calls(&self) -> Vec<BucketCall> {
        self.0.calls.lock().unwrap().clone()
    }

    /// The number of requests so far that [match](BucketCall::matches).
    pub fn count(&self, verb: &str, prefix: &str) -> usize {
        self.0.calls.lock().unwrap().iter().filter(|call| call.matches(verb, prefix)).count()
    }

    /// From now on, `rule` chooses the fault of each request.
    pub fn set_faults(
        &self,
        rule: impl Fn(&BucketCall) -> Option<BucketFault> + Send + Sync + 'static,
    ) {
        *self.0.rule.lock().unwrap() = Arc::new(rule);
    }

    /// From now on, each request has this fault.
    pub fn fail_all(&self, fault: BucketFault) {
        self.set_faults(move |_| Some(fault));
    }

    /// From now on, no request has a fault.
    pub fn heal(&self) {
        self.set_faults(|_| None);
    }

    /// Holds the next request that [matches](BucketCall::matches).
    pub fn hold(&self, verb: &'static str, prefix: &str) -> Hold<BucketCall, BucketFault> {
        let prefix = prefix.to_owned();
        self.hold_if(move |call| call.matches(verb, &prefix))
    }

    /// Holds the next request that `is_chosen` accepts.
    pub fn hold_if(
        &self,
        is_chosen: impl Fn(&BucketCall) -> bool + Send + 'static,
    ) -> Hold<BucketCall, BucketFault> {
        self.0.holds.add(Box::new(is_chosen))
    }

    fn respond(&self, node: &str, request: &ServerRequest) -> Option<ServerResponse> {
        let (verb, name) = s3::verb_and_name(request);
        let call = BucketCall {
            node: node.to_owned(),
            verb,
            name,
            key_id: s3::key_id(request),
            status: None,
        };
        let number = {
            let mut calls = self.0.calls.lock().unwrap();
            calls.push(call.clone());
            calls.len() - 1
        };
        let fault = self.0.holds.pass(&call).or_else(|| {
            let rule = Arc::clone(&self.0.rule.lock().unwrap());
            rule(&call)
        });
        match fault {
            Some(BucketFault::Down) => return None,
            Some(BucketFault::Hang) => loop {
                std::thread::park();
            },
            Some(BucketFault::Refuse(status, code)) => return Some(s3::error(status, code)),
            Some(BucketFault::Delay(time)) => advance(time),
            Some(BucketFault::LoseAnswer | BucketFault::IgnoreCondition) | None => {}
        }
        let response =
            s3::respond(&mut self.objects(), request, fault != Some(BucketFault::IgnoreCondition));
        self.0.calls.lock().unwrap()[number].status = Some(response.status);
        (fault != Some(BucketFault::LoseAnswer)).then_some(response)
    }
}
