//! Logins with tokens, JWTs and certificates, and their revocation.

use super::identities::{TestCertificate, TestProvider, now_s};
use super::{NODE, ShortRequests, assert_contains, shell_with_profiles, write_file};
use pyralog_simulated::*;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

const RECORDS: &str = "/v1/logs/orders/records";

#[test]
fn each_method_of_login_works_without_obelisks() {
    simulate(|| {
        let provider = TestProvider::generate().with_rsa();
        let authority = TestCertificate::authority("clients");
        let plan = authority.trust_in(provider.trust_in(Cluster::plan().secure().pyramids(1)));
        let cluster = plan.start();
        let shop = cluster.add_user("shop", "");
        let later = provider.jwt(json!({ "sub": "later", "nbf": now_s() + 300 }));
        cluster.run_with(&["revocation", "add", "--token-file=-"], later);
        assert_contains(cluster.get("/v1/revocations"), "token of oidc:later");
        cluster.kill(OBELISK);
        cluster.restart();

        let (url, authorities) = (cluster.url(NODE), cluster.ca_file());
        let login = format!("login {url} --user=shop --ca-file={} --ttl=1h", authorities.display());
        assert_contains(shell_with_profiles(&login, PASSWORD).stdout, "as shop");
        let token = shell_with_profiles("token --ttl=30d -o json", "").stdout;
        let token: Value = serde_json::from_str(&token).unwrap();
        assert!(token["expires_ms"].number() <= now_ms() + 3_600_000, "it outlives its login");
        let meter = cluster.as_certificate(&authority.issue("meter").client());
        let signed = |algorithm| cluster.as_token(&provider.jwt_with(algorithm, json!({})));
        let claiming = |claims| cluster.as_token(&provider.jwt_with("RS256", claims));
        for (client, user) in [
            (shop, "shop"),
            (cluster.as_token(token["token"].text()), "shop"),
            (meter.as_user("shop", PASSWORD), "shop"),
            (meter, "meter"),
            (signed("RS256"), "oidc:robot"),
            (signed("RS512"), "oidc:robot"),
            (signed("PS256"), "oidc:robot"),
            (signed("ES256"), "oidc:robot"),
            (claiming(json!({ "sub": "admin" })), "oidc:admin"),
        ] {
            assert_eq!(client.principal(), Ok(format!("User:{user}")));
            client.kafka_at(NODE).brokers().unwrap();
        }
        let refused = [
            cluster.as_user("admin", PASSWORD),
            cluster.as_user("shop", "wrong"),
            signed("none"),
            signed("HS256"),
            cluster.as_token(&TestProvider::generate().jwt(json!({}))),
            cluster.as_token(&TestProvider::generate().with_rsa().jwt_with("RS256", json!({}))),
            claiming(json!({ "iss": "other" })),
            claiming(json!({ "aud": "other" })),
            claiming(json!({ "exp": 1 })),
            claiming(json!({ "nbf": now_s() + 600 })),
            claiming(json!({ "sub": "*" })),
            cluster.as_certificate(&authority.issue("admin").client()),
        ];
        for (index, client) in refused.iter().enumerate() {
            assert_eq!(client.principal(), Err(401), "login {index}");
        }
        assert_contains(cluster.refused(&["user", "create", "late"]), "obelisk-away");
    });
}

#[test]
fn a_revocation_ends_one_login_and_its_tokens() {
    simulate(|| {
        let (provider, authority) = (TestProvider::generate(), TestCertificate::authority("ca"));
        let plan = authority.trust_in(provider.trust_in(Cluster::plan().secure().pyramids(1)));
        let cluster = plan.start();
        let (lost, renewed) = (authority.issue("meter"), authority.issue("meter"));
        cluster.log("orders").create(&[]);
        cluster.produce("orders", ["first"]);
        let requested_by = |client: Cluster| {
            cluster.as_token(client.post("/v1/tokens", json!({}))["token"].text())
        };
        let token: Value = serde_json::from_str(&cluster.shell("token -o json")).unwrap();
        let jwt = provider.jwt(json!({}));
        let mut ended = vec![
            cluster.as_certificate(&lost.client()),
            requested_by(cluster.as_certificate(&lost.client())),
            cluster.as_token(&jwt),
            requested_by(cluster.as_token(&jwt)),
            cluster.as_token(token["token"].text()),
        ];
        for _ in 0..20 {
            ended.push(requested_by(ended.last().unwrap().clone()));
        }
        let stream = ended.last().unwrap().open_stream(NODE, "GET", RECORDS, "first");

        cluster.run(&["revocation", "add", "--token-id", token["id"].text()]);
        cluster.run_with(&["revocation", "add", "--token-file=-"], jwt);
        cluster.run(&["revocation", "add", "--cert-file", &write_file("lost.pem", &lost.pem())]);
        assert_contains(stream.error(), "was revoked");
        let file = write_file("ca.pem", &authority.pem());
        assert_contains(
            cluster.refused(&["revocation", "add", "--cert-file", &file]),
            "an authority",
        );
        assert_contains(cluster.shell("revocation list"), "certificate of CN=meter");
        cluster.kill(OBELISK);
        cluster.restart();
        ended.iter().for_each(|client| assert_eq!(client.principal(), Err(401)));
        assert_eq!(cluster.as_certificate(&renewed.client()).principal().unwrap(), "User:meter");
        let other = cluster.as_token(&provider.jwt(json!({ "jti": "other" })));
        assert_eq!(other.principal().unwrap(), "User:oidc:robot");

        let stream = cluster.open_stream(NODE, "GET", RECORDS, "first");
        for _ in 0..3 {
            cluster.shell(&format!("cookie rotate {}/cookie", cluster.folder().display()));
        }
        assert_contains(stream.error(), "another cookie");
    });
}

/// Serves the current document over HTTPS. While there is none, it closes each connection.
fn serve_keys(own: &TestCertificate, document: Arc<Mutex<Option<String>>>) -> SocketAddr {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.der.clone().into()], PrivateKeyDer::Pkcs8(own.key_der().into()));
    let config = Arc::new(config.unwrap());
    let respond = move |stream: TcpStream| -> io::Result<()> {
        let Some(body) = document.lock().unwrap().clone() else { return Ok(()) };
        let session = rustls::ServerConnection::new(Arc::clone(&config)).unwrap();
        let mut stream = BufReader::new(rustls::StreamOwned::new(session, stream));
        while stream.read_line(&mut String::new())? > "\r\n".len() {}
        let headers = format!("connection: close\r\ncontent-length: {}", body.len());
        stream.get_mut().write_all(format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{body}").as_bytes())
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        listener.incoming().flatten().for_each(|stream| _ = respond(stream))
    });
    address
}

#[test]
fn the_keys_of_a_provider_come_from_its_url() {
    simulate(|| {
        let (company, keys) = (TestCertificate::authority("company"), Arc::default());
        let address = serve_keys(&company.issue("provider"), Arc::clone(&keys));
        let cluster = Cluster::plan()
            .secure()
            .set("oidc_jwks_url", format!("https://{address}/jwks.json"))
            .set("oidc_issuer", "issuer")
            .set("oidc_other_issuers", "second, third")
            .set("oidc_audience", "pyralog")
            .set("oidc_claim", "email")
            .prepare();
        let authorities = write_file("ca.pem", &company.pem());
        cluster.change_node(NODE, |plan| plan.variable("SSL_CERT_FILE", authorities));
        cluster.start_all();
        let (first, second) = (TestProvider::generate(), TestProvider::generate());
        let (email, user) = ("a@example.com", Ok("User:oidc:a@example.com".to_owned()));
        let principal = |jwt: &str| cluster.as_token(jwt).principal();
        let old = first.jwt(json!({ "email": email }));
        assert_eq!(principal(&old), Err(503));

        *keys.lock().unwrap() = Some(first.jwks());
        wait_until("the first keys", || principal(&old) == user);
        assert_eq!(principal(&first.jwt(json!({}))), Err(401));
        let unverified = first.jwt(json!({ "email": email, "email_verified": false }));
        assert_eq!(principal(&unverified), Err(401));
        assert_eq!(principal(&first.jwt(json!({ "email": email, "exp": now_s() - 2 }))), user);
        assert_eq!(principal(&first.jwt(json!({ "email": email, "exp": now_s() - 31 }))), Err(401));
        *keys.lock().unwrap() = Some(second.jwks());
        let new = second.jwt(json!({ "email": email, "iss": "third" }));
        wait_until("the new keys", || principal(&new) == user);
        assert_eq!(principal(&old), Err(401));
        *keys.lock().unwrap() = None;
        assert_eq!(principal(&new), user);
    });
}
