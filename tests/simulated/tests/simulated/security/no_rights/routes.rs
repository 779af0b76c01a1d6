//! Every route in the table of the HTTP server.

use crate::security::ShortRequests;
use pyralog_simulated::{Cluster, OBELISK};
use serde_json::{Value, json};

const ROUTES_SOURCE: &str = include_str!("../../../../../../actors/http/src/routes.rs");
const PROBES: [&str; 3] = ["/livez", "/readyz", "/startupz"];
/// These routes of the registry name no subject. Their lists are filtered.
const OF_THE_REGISTRY: [&str; 7] =
    ["", "/contexts", "/schemas", "/schemas/types", "/subjects", "/config", "/mode"];
/// The files of the console need no login. No file is called `target`.
const CONSOLE: [(&str, u16); 2] = [("/", 200), ("/console/{file}", 404)];
const FOR_ANY_LOGIN: [&str; 5] =
    ["/v1/ids", "/v1/login", "/v1/tokens", "/v1/transactions", "/v1/sql"];
const LISTS: [&str; 7] = [
    "/v1/logs",
    "/v1/groups",
    "/v1/counters",
    "/v1/leases",
    "/v1/programs",
    "/v1/triggers",
    "/v1/actors/{*name}",
];
const NOT_ON_AN_OBELISK: u16 = 501;

#[derive(Debug)]
struct HttpRoute {
    method: &'static str,
    pattern: &'static str,
}

fn routes() -> Vec<HttpRoute> {
    let table = ROUTES_SOURCE.split_once("vec![\n").unwrap().1.split_once("\n    ]").unwrap().0;
    let route = |line: &'static str| {
        let (pattern, handler) = line.trim().strip_prefix("(\"")?.split_once("\", ")?;
        let method = match handler.trim_start_matches("forwarded(").split(['(', ',', ':']).next()? {
            "get" | "describe_group" => "GET",
            "post" | "reset_offsets" | "shares" => "POST",
            "put" => "PUT",
            "patch" => "PATCH",
            "delete" => "DELETE",
            _ => return None,
        };
        Some(HttpRoute { method, pattern })
    };
    table.lines().map(|line| route(line).expect(line)).collect()
}

impl HttpRoute {
    fn is_list(&self) -> bool {
        self.method == "GET" && LISTS.contains(&self.pattern)
    }

    fn path(&self, name: &str) -> String {
        let parts = self.pattern.split('/').map(|part| match part {
            "{*name}" if self.is_list() => "*".to_owned(),
            "{*name}" => format!("{name}/till"),
            "{version}" | "{id}" => "1".to_owned(),
            "{guid}" => "0".repeat(32),
            _ if part.starts_with('{') => name.to_owned(),
            _ => part.to_owned(),
        });
        Vec::from_iter(parts).join("/")
    }

    fn body(&self, name: &str) -> Value {
        let trigger = format!("{name}/watcher");
        match (self.method, self.pattern) {
            ("GET", _) => Value::Null,
            ("PATCH", "/v1/logs/{name}") => json!({ "settings": { "retention.ms": "1" } }),
            ("POST", path) if path.starts_with("/registry") => json!({ "schema": "\"long\"" }),
            (_, path) if path.starts_with("/registry") => json!({ "compatibility": "NONE" }),
            (_, "/v1/logs") => json!({ "name": name }),
            (_, "/v1/counters") => json!({ "name": name, "mode": "exact" }),
            (_, "/v1/sql") => json!("SELECT 1"),
            (_, "/v1/groups/{name}/offsets") => json!({ "log": name, "to": "latest" }),
            (_, "/v1/triggers/reset") => json!({ "name": trigger, "clear_state": true }),
            (_, path) if path.starts_with("/v1/triggers/") => json!({ "name": trigger }),
            _ => json!({}),
        }
    }

    /// The status, and the body with `NAME` instead of the name.
    fn answer(&self, client: &Cluster, node: &str, name: &str) -> (u16, String) {
        let (status, text) = client.text_at(node, self.method, &self.path(name), self.body(name));
        assert!(!text.contains("secret"), "{self:?} on {node}: {text}");
        (status, text.replace(name, "NAME"))
    }

    fn check(&self, guest: &Cluster, stranger: &Cluster, node: &str) {
        let (pattern, what) = (self.pattern, format!("{self:?} on {node}"));
        let without_login = match CONSOLE.iter().find(|(path, _)| *path == pattern) {
            Some((_, status)) => {
                let expected = if node == OBELISK { NOT_ON_AN_OBELISK } else { *status };
                return assert_eq!(self.answer(stranger, node, "target").0, expected, "{what}");
            }
            None if PROBES.contains(&pattern) => 200,
            None => 401,
        };
        assert_eq!(self.answer(stranger, node, "target").0, without_login, "{what}");
        let (status, text) = self.answer(guest, node, "target");
        if node == OBELISK && status == NOT_ON_AN_OBELISK {
            return;
        }
        let of_registry = pattern.strip_prefix("/registry").filter(|_| self.method == "GET");
        if PROBES.contains(&pattern)
            || FOR_ANY_LOGIN.contains(&pattern)
            || pattern.starts_with("/v1/timestamps/")
        {
            assert!(![401, 403].contains(&status), "{what}: {text}");
        } else if of_registry.is_some_and(|rest| OF_THE_REGISTRY.contains(&rest)) {
            assert!(status == 200 && !text.contains("NAME"), "{what}: {text}");
        } else if self.is_list() {
            let lists: Value = serde_json::from_str(&text).unwrap();
            let empty = [json!([]), json!({}), json!(0), json!(false), Value::Null];
            let is_empty = lists.as_object().unwrap().values().all(|value| empty.contains(value));
            assert!(status == 200 && is_empty, "{what}: {text}");
        } else {
            assert!(status == 403 && text.contains("pyralog grant"), "{what}: {text}");
            assert_eq!(self.answer(guest, node, "absent"), (status, text), "{what}");
        }
    }
}

pub fn try_all(guest: &Cluster) {
    // Loopback needs no TLS, and the handshakes would take most of the time.
    let (guest, stranger) = (guest.without_tls(), guest.as_stranger().without_tls());
    for node in guest.pyramids().iter().map(String::as_str).chain([OBELISK]) {
        routes().iter().for_each(|route| route.check(&guest, &stranger, node));
    }
}
