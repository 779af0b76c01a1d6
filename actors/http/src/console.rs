//! The files of the web console. They hold no data, so they need no login. Their source is in `../console`.

use crate::connections::HttpClient;
use crate::context::WithLogs;
use crate::error::HttpError;
use axum::Extension;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::sync::LazyLock;

/// No inline code, nothing from other sites, no frames, and no markup from strings.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
    trusted-types 'none'";

struct ConsoleFile {
    path: &'static str,
    media_type: &'static str,
    text: &'static str,
    gzip: Vec<u8>,
    etag: String,
}

static FILES: LazyLock<[ConsoleFile; 5]> = LazyLock::new(|| {
    [
        ConsoleFile::new("/", "text/html", include_str!("../console/index.html")),
        ConsoleFile::new("/console/icon.svg", "image/svg+xml", include_str!("../console/icon.svg")),
        ConsoleFile::new(
            "/console/app.js",
            "text/javascript",
            include_str!("../console/dist/app.js"),
        ),
        ConsoleFile::new("/console/app.css", "text/css", include_str!("../console/dist/app.css")),
        ConsoleFile::new(
            "/console/licenses.txt",
            "text/plain",
            include_str!("../console/dist/licenses.txt"),
        ),
    ]
});

impl ConsoleFile {
    fn new(path: &'static str, media_type: &'static str, text: &'static str) -> ConsoleFile {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        let gzip = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish());
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let etag = format!("W/\"{:x}\"", hasher.finish());
        ConsoleFile { path, media_type, text, gzip: gzip.expect("a Vec takes all bytes"), etag }
    }
}

pub fn has_path(path: &str) -> bool {
    path == "/" || path.starts_with("/console/")
}

/// `GET /` and `GET /console/{file}`.
pub async fn file(
    WithLogs(context): WithLogs,
    Extension(client): Extension<HttpClient>,
    uri: Uri,
    request: HeaderMap,
) -> Result<Response, HttpError> {
    // Without TLS, the page would send a password in clear text.
    if context.access.is_secure() {
        client.info.check_is_private()?;
    }
    let missing = || {
        HttpError::invalid("the console has no such file; open /")
            .with_status(StatusCode::NOT_FOUND)
    };
    let file = FILES.iter().find(|file| file.path == uri.path()).ok_or_else(missing)?;
    let media_type = format!("{}; charset=utf-8", file.media_type);
    let headers = [
        (header::CONTENT_TYPE, media_type.as_str()),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, &file.etag),
        (header::VARY, "accept-encoding"),
    ];
    let lists = |name, item: &str| {
        let list = request.get(name).and_then(|value| value.to_str().ok());
        list.unwrap_or_default().split(',').any(|listed| listed.trim() == item)
    };
    Ok(if lists(header::IF_NONE_MATCH, &file.etag) {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else if lists(header::ACCEPT_ENCODING, "gzip") {
        (headers, [(header::CONTENT_ENCODING, "gzip")], &file.gzip[..]).into_response()
    } else {
        (headers, file.text).into_response()
    })
}
