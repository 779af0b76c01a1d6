//! The operator's own certificates, for nodes and for clients.

use super::identities::*;
use super::wire::accepted;
use super::{NODE, ShortRequests, assert_contains, shell_with_profiles, write_file};
use kafka_protocol::messages::MetadataRequest;
use pyralog_simulated::*;
use std::fs;
use std::net::TcpStream;

/// Nodes read their files this often.
const RELOAD_INTERVAL: std::time::Duration = std::time::Duration::from_secs(10);

/// The clients trust only `authority`, whose file is `ca.pem`.
fn start_with_own(
    plan: ClusterPlan,
    authority: &TestCertificate,
    node: &ClientCertificate,
) -> Cluster {
    let plan = plan
        .set("tls_cert_file", write_file("node.pem", &node.chain_pem))
        .set("tls_key_file", write_file("node.key", &node.key_pem));
    let cluster = plan.secure().prepare();
    fs::write(cluster.ca_file(), authority.pem()).unwrap();
    cluster.start_all();
    cluster
}

fn presented_to_kafka_clients(cluster: &Cluster, authority: &TestCertificate) -> Vec<u8> {
    let config = pyralog_trust::config_for_client(Some(&authority.pem())).unwrap();
    let address = cluster.node(NODE).kafka();
    let mut session = rustls::ClientConnection::new(config.into(), address.ip().into()).unwrap();
    session.complete_io(&mut TcpStream::connect(address).unwrap()).unwrap();
    session.peer_certificates().unwrap()[0].to_vec()
}

#[test]
fn a_node_takes_a_renewed_certificate_only_with_its_key() {
    simulate(|| {
        let company = TestCertificate::authority("company");
        let first = company.issue_as("first", CertificateKind::Leaf, 5);
        let cluster = start_with_own(Cluster::plan(), &company, &first.client());
        let cookie = cluster.folder().join("cookie");
        let login = format!("login {} --cookie-file={}", cluster.url(NODE), cookie.display());
        assert_contains(shell_with_profiles(&login, "").stderr, "--ca-file");
        let trusting = format!("{login} --ca-file={}", cluster.ca_file().display());
        assert_contains(shell_with_profiles(&trusting, "").stdout, "as admin");
        // The cookie that nobody has named must not go to a server with another CA.
        let state = std::env::temp_dir().join(".local/state/pyralog");
        fs::create_dir_all(&state).unwrap();
        fs::hard_link(cookie, state.join("cookie")).unwrap();
        assert_contains(shell_with_profiles("login", "").stderr, "certificate");
        let warnings = &cluster.get("/v1/cluster")["warnings"];
        assert_contains(warnings, "the certificate of node pyramid-1 ends in 4 days");

        let second = company.issue("second");
        write_file("node.pem", &second.pem());
        advance(RELOAD_INTERVAL + SECOND);
        assert_contains(cluster.log_of(NODE), "keeps what it has read before");
        assert_eq!(presented_to_kafka_clients(&cluster, &company), first.der);
        write_file("node.key", &second.key_pem());
        advance(RELOAD_INTERVAL + SECOND);
        assert_eq!(presented_to_kafka_clients(&cluster, &company), second.der);
        let end = cluster.metric("pyralog_tls_certificate_expiry_seconds");
        assert_eq!(((end - now_s() as f64) / 86_400.0).round(), 30.0);
    });
}

#[test]
fn a_rule_names_the_whole_subject_of_a_certificate() {
    // Java 17 gives the subjects these names.
    const SUBJECTS: [(SubjectParts<'_>, &str); 2] = [
        (&[&[(COMMON_NAME, "intern")], &[(ORGANISATION, "Acme")]], "O=Acme,CN=intern"),
        (
            &[
                &[(COMMON_NAME, "intern")],
                &[(ORGANISATION, "Müller, Inc. ")],
                &[(UNIT, "#1"), (USER_ID, "a=b")],
                &[(DOMAIN, "org")],
                &[(EMAIL, "a@b.c")],
            ],
            r"1.2.840.113549.1.9.1=#16056140622e63,DC=org,OU=\#1+UID=a\=b,O=Müller\, Inc.\ ,CN=intern",
        ),
    ];
    simulate(|| {
        let authority = TestCertificate::authority("clients");
        let cluster = authority.trust_in(Cluster::plan().secure()).start();
        cluster.log("common").create(&[]);
        cluster.log("own").create(&[]);
        cluster.shell("grant * --consume --log=common");
        let holder = |parts: SubjectParts<'_>| {
            let issued = TestCertificate::new(parts, CertificateKind::Leaf, 30, Some(&authority));
            cluster.as_certificate(&issued.client())
        };
        let logs = |client: &Cluster| {
            let listed = client.get("/v1/logs");
            Vec::from_iter(listed["logs"].items().iter().map(|log| log["name"].clone()))
        };
        for (parts, subject) in SUBJECTS {
            let intern = holder(parts);
            let with_token = cluster.as_token(&intern.token());
            assert_eq!(logs(&intern), ["common"]);
            cluster.run(&["grant", subject, "--deny", "--operation=all", "--log=common"]);
            cluster.run(&["grant", subject, "--consume", "--log=own"]);
            assert_eq!([logs(&intern), logs(&with_token)], [["own"]; 2]);
            let all = MetadataRequest::default().with_topics(None);
            let topics = accepted(&mut intern.kafka_at(NODE), 4, &all).topics;
            let names = topics.iter().map(|topic| topic.name.as_ref().unwrap().as_str());
            assert_eq!(Vec::from_iter(names), ["own"]);
        }
        cluster.shell("grant CN=boss,O=Acme --consume --log=own");
        let impostor = holder(&[&[(COMMON_NAME, "CN=boss,O=Acme")], &[(ORGANISATION, "Other")]]);
        assert_eq!(impostor.status_of("/v1/logs"), 401);
    });
}

#[test]
fn a_denial_holds_for_a_subject_as_other_tools_print_it() {
    simulate(|| {
        let authority = TestCertificate::authority("clients");
        let cluster = authority.trust_in(Cluster::plan().secure()).start();
        cluster.log("salaries").create(&[]);
        cluster.shell("grant * --consume --log=*");
        let parts: SubjectParts<'_> = &[&[(COMMON_NAME, "intern")], &[(ORGANISATION, "Acme")]];
        let issued = TestCertificate::new(parts, CertificateKind::Leaf, 30, Some(&authority));
        let intern = cluster.as_certificate(&issued.client());
        let denial = |verb, who| [verb, who, "--deny", "--operation=all", "--log=salaries"];
        for subject in ["CN = intern, O = Acme", "/CN=intern/O=Acme", "O=Acme, CN=intern"] {
            for (verb, status) in [("grant", 403), ("revoke", 200)] {
                cluster.run(&denial(verb, subject));
                assert_eq!(intern.status_of("/v1/logs/salaries"), status, "{verb} {subject}");
            }
        }
        assert_contains(
            cluster.refused(&denial("grant", "CN=intern,O=Acme, Inc.")),
            "no certificate",
        );
        let from = [&denial("grant", "Program:shop")[..], &["--from=10.0.0.7"]].concat();
        assert_contains(cluster.refused(&from), "a program has no address");
    });
}

#[test]
fn a_chain_logs_in_and_ends_with_its_earliest_certificate() {
    simulate(|| {
        let company = TestCertificate::authority("company");
        let team = company.issue_as("team", CertificateKind::Authority, 5);
        let chain = |name| {
            let leaf = team.issue(name);
            ClientCertificate { chain_pem: leaf.pem() + &team.pem(), ..leaf.client() }
        };
        let cluster = start_with_own(company.trust_in(Cluster::plan()), &company, &chain("node"));
        assert_eq!(cluster.as_certificate(&chain("meter")).principal().unwrap(), "User:meter");
        assert_contains(&cluster.get("/v1/cluster")["warnings"], "ends in 4 days");
        assert_eq!(cluster.as_certificate(&team.issue("alone").client()).principal(), Err(0));
        eventually("the cause", || cluster.log_of(NODE), |log| log.contains("intermediate"));
    });
}

#[test]
fn a_node_logs_that_a_certificate_has_version_1() {
    use rustls::pki_types::PrivateKeyDer;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use std::io::Read;
    simulate(|| {
        let company = TestCertificate::authority("company");
        let cluster = company.trust_in(Cluster::plan().secure()).start();
        let old = company.issue_as("old", CertificateKind::Obsolete, 5);
        let authorities = fs::read_to_string(cluster.ca_file()).unwrap();
        let mut config = pyralog_trust::config_for_client(Some(&authorities)).unwrap();
        // The usual way of rustls would refuse the certificate before it is sent.
        let key = PrivateKeyDer::Pkcs8(old.key_der().into());
        let key = config.crypto_provider().key_provider.load_private_key(key).unwrap();
        let presented = SingleCertAndKey::from(CertifiedKey::new(vec![old.der.into()], key));
        config.client_auth_cert_resolver = std::sync::Arc::new(presented);
        let address = cluster.node(NODE).http();
        let session = rustls::ClientConnection::new(config.into(), address.ip().into()).unwrap();
        let mut stream = rustls::StreamOwned::new(session, TcpStream::connect(address).unwrap());
        assert_contains(stream.read(&mut [0]).unwrap_err(), "alert");
        eventually("the cause", || cluster.log_of(NODE), |log| log.contains("X.509 version 1"));
    });
}
