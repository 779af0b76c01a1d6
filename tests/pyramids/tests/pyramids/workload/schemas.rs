//! Clients of the schema registry, at any node (invariant SCHEMA).
//!
//! Each schema has a field of its own, and the field of a *generation*. Two schemas of one generation are incompatible if that
//! field has different types. So a writer that misses a version stores a pair that the check at the end finds.

use crate::cluster::Cluster;
use crate::report::{count, fail, require};
use crate::world::NodeProcess;
use pyralog_access::Caller;
use pyralog_registry::{RegistrySession, VersionFilter};
use pyralog_schemas::{
    Registration, RegistryCode, RegistryError, SchemaPointer, SchemaText, SubjectVersion,
};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;

const SUBJECT: &str = "orders-value";
/// A node needs some seconds to find that it cannot read the log.
const TIMEOUT: Duration = Duration::from_secs(5);
const WRITERS: usize = 3;
const SCHEMAS_PER_GENERATION: usize = 4;

#[derive(Default)]
pub struct SchemaModel {
    /// The generation and the type of each schema that was sent, by its text.
    sent: RefCell<BTreeMap<String, (usize, &'static str)>>,
    /// The text of each id that a client has seen, also in a lost cluster.
    texts: RefCell<BTreeMap<i32, String>>,
    /// The id of each version that this cluster has acknowledged.
    acknowledged: RefCell<BTreeMap<i32, i32>>,
}

impl SchemaModel {
    /// The values of the lost cluster can have any id that it has given out.
    pub fn continue_from(&self, lost: &SchemaModel) {
        self.sent.replace(lost.sent.take());
        self.texts.replace(lost.texts.take());
    }

    /// Requires that the subject has all acknowledged versions, and that each one can follow the one before it.
    pub async fn check_end(&self, cluster: &Cluster) -> Result<(), String> {
        let process = cluster.free_process().ok_or("no node runs")?;
        self.register(cluster, &process).await?;
        let acknowledged = self.acknowledged.borrow().clone();
        let read =
            async |session: RegistrySession| session.versions(SUBJECT, VersionFilter::Live).await;
        let versions = ask(&process, read).await.map_err(|error| error.message)?;
        versions.iter().for_each(|version| self.check_id(version));
        let stored = BTreeMap::from_iter(versions.iter().map(|it| (it.version, it.stored.id)));
        for (version, id) in acknowledged {
            require!(stored.get(&version) == Some(&id), "version {version} has lost the id {id}");
        }
        let sent = self.sent.borrow();
        for pair in versions.windows(2) {
            let [old, new] = [0, 1].map(|it| sent[&pair[it].stored.schema.text]);
            let is_checked =
                pair[1].version == pair[0].version + 1 && (old.0 != new.0 || old.1 == new.1);
            require!(is_checked, "version {} cannot follow the one before it", pair[1].version);
        }
        count("checked subjects");
        Ok(())
    }

    async fn register(&self, cluster: &Cluster, process: &NodeProcess) -> Result<(), String> {
        let number = self.sent.borrow().len();
        let (generation, kind) =
            (number / SCHEMAS_PER_GENERATION, ["int", "boolean"][cluster.random.below(2)]);
        let field = |name: String, kind: &str| {
            format!(r#"{{"name":"{name}","type":["null","{kind}"],"default":null}}"#)
        };
        let (own, shared) =
            (field(format!("n{number}"), "int"), field(format!("g{generation}"), kind));
        let text = format!(r#"{{"type":"record","name":"R","fields":[{own},{shared}]}}"#);
        self.sent.borrow_mut().insert(text.clone(), (generation, kind));
        let schema = SchemaText { text: text.clone(), ..SchemaText::default() };
        let registration =
            Registration { subject: SUBJECT.to_owned(), schema, ..Registration::default() };
        let added =
            match ask(process, |session| async move { session.register(registration).await }).await
            {
                Err(error) if error.code == RegistryCode::Incompatible => {
                    count("schemas: refused versions");
                    return Err(error.message);
                }
                added => added.map_err(expect_unavailable)?,
            };
        require!(added.stored.schema.text == text, "the registration of {text} gives {added:?}");
        self.check_id(&added);
        let earlier = self.acknowledged.borrow_mut().insert(added.version, added.stored.id);
        require!(earlier.is_none(), "version {} is acknowledged twice", added.version);
        Ok(())
    }

    async fn read_last(&self, process: &NodeProcess) -> Result<(), String> {
        let id = *self.acknowledged.borrow().last_key_value().ok_or("there is none")?.1;
        let read = move |session: RegistrySession| async move {
            session.versions_with(SchemaPointer::Id(id), false).await
        };
        let versions = ask(process, read).await.map_err(expect_unavailable)?;
        versions.iter().for_each(|version| self.check_id(version));
        count("checked schema ids");
        Ok(())
    }

    fn check_id(&self, SubjectVersion { stored, .. }: &SubjectVersion) {
        let mut texts = self.texts.borrow_mut();
        let first = texts.entry(stored.id).or_insert_with(|| stored.schema.text.clone());
        require!(*first == stored.schema.text, "the id {} has two schemas", stored.id);
    }
}

pub fn start(cluster: &Rc<Cluster>) {
    for _ in 0..WRITERS {
        spawn_local(register_and_read(cluster.clone()));
    }
}

async fn register_and_read(cluster: Rc<Cluster>) {
    while !cluster.is_ending.get() {
        cluster.pause_client(0..1_200).await;
        let Some(process) = cluster.any_process() else { continue };
        // A request that gets an error proves nothing.
        let _ = cluster.schemas.register(&cluster, &process).await;
        if let Some(process) = cluster.any_process() {
            let cluster = cluster.clone();
            spawn_local(async move { cluster.schemas.read_last(&process).await });
        }
    }
}

async fn ask<T: Send + 'static, F: Future<Output = Result<T, RegistryError>> + Send + 'static>(
    process: &NodeProcess,
    request: impl FnOnce(RegistrySession) -> F,
) -> Result<T, RegistryError> {
    let answer = process.call_within(TIMEOUT, |tree| {
        request(tree.registry.expect("a Pyramid").for_caller(Caller::node()))
    });
    answer.await.unwrap_or_else(|| Err(RegistryCode::Unavailable.error("no answer")))
}

fn expect_unavailable(error: RegistryError) -> String {
    if error.code != RegistryCode::Unavailable {
        fail(format_args!("the registry answers {error:?}"));
    }
    error.message
}
