//! The requests of S3 that Pyralog uses, on objects in memory.

use crate::{ServerRequest, ServerResponse};
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

pub const S3_BUCKET: &str = "bucket";
/// Small pages make clients follow continuation tokens.
const PAGE_ENTRIES: usize = 10;

pub type ObjectMap = BTreeMap<String, StoredObject>;

/// An object in the bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredObject {
    /// Its bytes.
    pub content: Vec<u8>,
    /// When it was written.
    pub written: Timestamp,
}

impl StoredObject {
    /// An object that is written now.
    pub fn new(content: impl Into<Vec<u8>>) -> StoredObject {
        StoredObject { content: content.into(), written: Timestamp::now() }
    }

    fn response(&self, status: u16, body: &[u8]) -> ServerResponse {
        let headers = vec![
            ("etag", format!("\"{}\"", self.written.as_nanosecond())),
            ("last-modified", self.written.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()),
        ];
        ServerResponse { status, headers, body: body.into() }
    }
}

pub fn error(status: u16, code: &str) -> ServerResponse {
    ServerResponse::new(status, format!("<Error><Code>{code}</Code></Error>"))
}

fn bucket_and_object(path: &str) -> (&str, &str) {
    let path = path.trim_start_matches('/');
    path.split_once('/').unwrap_or((path, ""))
}

/// The names in the body of DeleteObjects.
fn deleted_names(request: &ServerRequest) -> Vec<String> {
    let body = String::from_utf8_lossy(&request.body);
    body.split("<Key>").filter_map(|part| Some(part.split_once("</Key>")?.0.to_owned())).collect()
}

pub fn verb_and_name(request: &ServerRequest) -> (&'static str, String) {
    let name = bucket_and_object(&request.path).1.to_owned();
    match request.method.as_str() {
        "GET" if name.is_empty() => {
            ("LIST", request.query.get("prefix").cloned().unwrap_or_default())
        }
        "GET" => ("GET", name),
        "HEAD" => ("HEAD", name),
        "PUT" if request.headers.contains_key("x-amz-copy-source") => ("COPY", name),
        "PUT" => ("PUT", name),
        "DELETE" => ("DELETE", name),
        "POST" if request.query.contains_key("delete") => {
            ("DELETE", deleted_names(request).remove(0))
        }
        _ => panic!("the simulated bucket does not know {} {}", request.method, request.path),
    }
}

pub fn key_id(request: &ServerRequest) -> String {
    let credential =
        request.headers.get("authorization").and_then(|text| text.split("Credential=").nth(1));
    credential.and_then(|text| text.split('/').next()).unwrap_or_default().to_owned()
}

pub fn respond(
    objects: &mut ObjectMap,
    request: &ServerRequest,
    obeys_conditions: bool,
) -> ServerResponse {
    if bucket_and_object(&request.path).0 != S3_BUCKET {
        return error(404, "NoSuchBucket");
    }
    let ((verb, name), header) = (verb_and_name(request), |name| request.headers.get(name));
    let must_be_new = obeys_conditions && header("if-none-match").is_some();
    match verb {
        "LIST" => list(objects, &request.query),
        "PUT" | "COPY" if must_be_new && objects.contains_key(&name) => {
            error(412, "PreconditionFailed")
        }
        "PUT" => put(objects, name, request.body.clone()),
        "COPY" => {
            let source =
                percent_decode_str(&request.headers["x-amz-copy-source"]).decode_utf8_lossy();
            match objects.get(bucket_and_object(&source).1) {
                Some(source) => put(objects, name, source.content.clone()),
                None => error(404, "NoSuchKey"),
            }
        }
        "DELETE" => {
            let names = if request.method == "POST" { deleted_names(request) } else { vec![name] };
            objects.retain(|name, _| !names.contains(name));
            let deleted = names.iter().map(|name| format!("<Deleted><Key>{name}</Key></Deleted>"));
            ServerResponse::new(
                200,
                format!("<DeleteResult>{}</DeleteResult>", String::from_iter(deleted)),
            )
        }
        _ => objects
            .get(&name)
            .map_or_else(|| error(404, "NoSuchKey"), |found| get(found, header("range"))),
    }
}

fn put(objects: &mut ObjectMap, name: String, content: Vec<u8>) -> ServerResponse {
    objects.entry(name).insert_entry(StoredObject::new(content)).get().response(200, b"")
}

fn get(object: &StoredObject, range: Option<&String>) -> ServerResponse {
    let size = object.content.len();
    let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-'))
    else {
        return object.response(200, &object.content);
    };
    let (start, end) = match (first.parse::<usize>(), last.parse::<usize>()) {
        (Ok(first), last) => (first, last.map_or(size, |last| size.min(last + 1))),
        (Err(_), suffix) => (size.saturating_sub(suffix.expect("a range has a number")), size),
    };
    if start >= end {
        return error(416, "InvalidRange");
    }
    let mut response = object.response(206, &object.content[start..end]);
    response.headers.push(("content-range", format!("bytes {start}-{}/{size}", end - 1)));
    response
}

fn list(objects: &ObjectMap, query: &BTreeMap<String, String>) -> ServerResponse {
    let parameter = |name| query.get(name).map_or("", String::as_str);
    let (prefix, delimiter) = (parameter("prefix"), query.get("delimiter"));
    let is_listed = |name: &str| name.starts_with(prefix) && name > parameter("start-after");
    // A common prefix has no object.
    let mut entries: BTreeMap<&str, Option<&StoredObject>> = BTreeMap::new();
    for (name, object) in objects.iter().filter(|(name, _)| is_listed(name)) {
        match delimiter.and_then(|delimiter| name[prefix.len()..].find(delimiter)) {
            Some(at) => entries.insert(&name[..=prefix.len() + at], None),
            None => entries.insert(name, Some(object)),
        };
    }
    let mut entries =
        entries.into_iter().filter(|(name, _)| *name > parameter("continuation-token"));
    let (mut contents, mut prefixes, mut last) = (String::new(), String::new(), "");
    for (name, object) in entries.by_ref().take(PAGE_ENTRIES) {
        match object {
            None => {
                prefixes += &format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>")
            }
            Some(StoredObject { content, written }) => {
                let facts = format!(
                    "<Size>{}</Size><LastModified>{written:.3}</LastModified>",
                    content.len()
                );
                contents += &format!("<Contents><Key>{name}</Key>{facts}</Contents>");
            }
        }
        last = name;
    }
    let token =
        entries.next().map(|_| format!("<NextContinuationToken>{last}</NextContinuationToken>"));
    let body = format!(
        "<ListBucketResult>{contents}{prefixes}{}</ListBucketResult>",
        token.unwrap_or_default()
    );
    ServerResponse::new(200, body)
}
