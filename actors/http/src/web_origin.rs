//! Rejects requests that web pages of other sites send through the browser of a visitor.
//!
//! Browsers let any page send requests to `127.0.0.1` and to private networks. Such a request
//! differs from that of a program in one of two ways:
//!
//! - Its `Origin` or `Sec-Fetch-Site` names another site.
//! - Its `Host` is a name that the node does not have. This happens if the domain name of the page
//!   resolves to the address of the node (DNS rebinding).

use crate::error::HttpError;
use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use std::net::IpAddr;

/// Top-level domains that nobody can register, so that no page on the internet has such a name.
/// `svc` is the domain of Kubernetes services.
const PRIVATE_DOMAINS: [&str; 4] = ["localhost", "local", "internal", "svc"];

/// Fails if a page of another site sent the request. `names` is the setting `http_hosts`: the host
/// names of the node, besides its addresses.
pub fn check(
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    names: &[String],
) -> Result<(), HttpError> {
    // An absolute URL in the request line overrides the header (RFC 9112, section 3.2.2).
    let host = match (uri.authority(), headers.get(HOST)) {
        (Some(authority), _) => Some(authority.clone()),
        (None, Some(host)) => Some(Authority::try_from(host.as_bytes()).map_err(|_| {
            forbidden("the header 'Host' is not a host name; send the address of the node".into())
        })?),
        (None, None) => None,
    };
    if let Some(host) = &host
        && !is_own_host(host.host(), names)
    {
        let name = host.host();
        return Err(forbidden(format!(
            "'{name}' is not a name of this node; use its address, or add the name to http_hosts \
             in the node's configuration"
        )));
    }
    if let Some(origin) = headers.get(ORIGIN) {
        let origin = origin.to_str().unwrap_or_default();
        if !is_own_origin(origin, host.as_ref(), names) {
            return Err(forbidden(format!(
                "the request comes from a web page of '{origin}', and the node accepts no requests \
                 from pages of other sites; if the page is yours, add its host name to http_hosts"
            )));
        }
    }
    let site = headers.get("sec-fetch-site").map(|site| site.as_bytes());
    // A link to the node is allowed, because the page cannot read the response.
    if site == Some(b"cross-site") && ![Method::GET, Method::HEAD].contains(method) {
        return Err(forbidden(
            "the request comes from a web page of another site; only programs can change the node"
                .into(),
        ));
    }
    Ok(())
}

fn forbidden(message: String) -> HttpError {
    HttpError::invalid(message).with_status(StatusCode::FORBIDDEN)
}

/// Returns true if no page on the internet can have this host name.
fn is_own_host(host: &str, names: &[String]) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || is_in_names(host, names) {
        return true;
    }
    // A name without a dot belongs to the local network.
    let domain = host.rsplit_once('.').map(|(_, domain)| domain);
    domain
        .is_none_or(|domain| PRIVATE_DOMAINS.iter().any(|known| domain.eq_ignore_ascii_case(known)))
}

fn is_in_names(host: &str, names: &[String]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(host))
}

/// Returns true if the page comes from the same address as the node, or from a host in `names`. The
/// origin of a local file or a sandboxed page is `null`.
fn is_own_origin(origin: &str, host: Option<&Authority>, names: &[String]) -> bool {
    let Some((scheme, authority)) = origin.split_once("://") else { return false };
    let Ok(authority) = authority.parse::<Authority>() else { return false };
    let is_web = matches!(scheme, "http" | "https");
    is_web && (host == Some(&authority) || is_in_names(authority.host(), names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_request(method: &Method, headers: &[(&'static str, &str)], expect: bool) {
        let headers: HeaderMap = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect();
        let names = ["logs.example.com".to_owned()];
        let outcome = check(method, &Uri::from_static("/v1/logs"), &headers, &names);
        assert_eq!(outcome.is_ok(), expect, "{method} {headers:?}: {outcome:?}");
        if let Err(error) = outcome {
            assert_eq!(error.status(), StatusCode::FORBIDDEN);
        }
    }

    #[test]
    fn host_must_be_an_address_or_a_private_name() {
        for host in [
            "127.0.0.1:8080",
            "[::1]:8080",
            "192.0.2.7",
            "localhost:8080",
            "pyramid-1:8080",
            "pyralog.default.svc:8080",
            "pyralog.default.svc.cluster.local:8080",
            "logs.example.com",
            "LOGS.example.com.:8080",
        ] {
            check_request(&Method::POST, &[("host", host)], true);
            check_request(&Method::GET, &[("host", host)], true);
        }
        for host in ["rebound.example.net:8080", "127.0.0.1.example.net", "a b"] {
            check_request(&Method::POST, &[("host", host)], false);
            check_request(&Method::GET, &[("host", host)], false);
        }
        // Requests of HTTP/1.0 have no Host. No browser uses that version.
        check_request(&Method::POST, &[], true);
    }

    #[test]
    fn pages_of_other_sites_are_rejected() {
        let with = |origin| [("host", "127.0.0.1:8080"), ("origin", origin)];
        for foreign in [
            "https://example.net",
            "http://127.0.0.1:3000",
            "http://localhost:8080",
            "null",
            "",
            "chrome-extension://127.0.0.1:8080",
        ] {
            check_request(&Method::POST, &with(foreign), false);
            check_request(&Method::GET, &with(foreign), false);
        }
        check_request(&Method::POST, &with("http://127.0.0.1:8080"), true);
        check_request(&Method::POST, &with("https://logs.example.com"), true);
        let with = |site| [("host", "127.0.0.1:8080"), ("sec-fetch-site", site)];
        check_request(&Method::DELETE, &with("cross-site"), false);
        check_request(&Method::GET, &with("cross-site"), true);
        check_request(&Method::POST, &with("same-origin"), true);
        check_request(&Method::POST, &with("none"), true);
    }
}
