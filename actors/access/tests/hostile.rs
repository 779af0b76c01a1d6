//! Mutated messages of logins. None may cause a panic, allocate much memory, or log in as another user. There is one
//! test in this binary, because it counts every byte that the process allocates.

#[path = "../../kafka/tests/hostile/mutation.rs"]
mod mutation;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use mutation::Mutator;
use peak_alloc::PeakAlloc;
use pyralog_access::{
    Access, AccessSettings, ClientInfo, LoginToken, OidcKeySource, OidcProvider, OidcSettings,
    SaslExchange, SaslStep,
};
use pyralog_env::{RealClock, RealEntropy};
use pyralog_trust::{Cookie, Trust, TrustSettings};
use std::net::Ipv4Addr;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const MUTATIONS: u32 = 100_000;
/// The tables of addresses and audit events grow in steps of this size.
const PEAK_BYTES_MAX: usize = 4 << 20;

/// Returns the principal, if the messages log in. A step that waits has failed, or hashes a password.
fn login(access: &Access, turn: u32, mechanism: &str, messages: &[Vec<u8>]) -> Option<String> {
    let client = ClientInfo {
        address: Ipv4Addr::from(turn).into(),
        protocol: "kafka",
        has_tls: true,
        certificate: None,
    };
    let mut exchange = SaslExchange::new(mechanism)?;
    for message in messages {
        let step = pin!(exchange.step(access, &client, message))
            .poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(Ok(step)) = step else { return None };
        match step {
            SaslStep::Continue(next, _) => exchange = next,
            SaslStep::Done(caller, _) => return Some(caller.principal().to_owned()),
        }
    }
    None
}

fn secure_access(cookie: Cookie) -> Access {
    let keys = tempfile::NamedTempFile::new().unwrap();
    let (coordinate, modulus) = (BASE64.encode([7; 32]), BASE64.encode([0xc7; 256]));
    let set = serde_json::json!({ "keys": [
        { "kty": "EC", "crv": "P-256", "x": coordinate, "y": coordinate },
        { "kty": "RSA", "n": modulus, "e": "AQAB" },
    ]});
    std::fs::write(keys.path(), set.to_string()).unwrap();
    let settings = AccessSettings {
        is_secure: true,
        is_secure_with_rules: false,
        trust: Some(Trust::new(TrustSettings::default(), cookie, 0).unwrap()),
        oidc: Some(
            OidcProvider::new(OidcSettings {
                keys: OidcKeySource::File(keys.path().into()),
                issuers: vec!["issuer".into()],
                audience: "pyralog".into(),
                claim: "sub".into(),
            })
            .unwrap(),
        ),
    };
    Access::new(settings, Default::default(), Arc::new(RealClock::new()), Arc::new(RealEntropy))
}

#[tokio::test]
async fn mutated_logins_stay_small_and_name_no_other_user() {
    let cookie = Cookie::from_bytes([9; 32]);
    let token = LoginToken {
        user: "robot".into(),
        subject: None,
        generation: 0,
        expires_ms: i64::MAX,
        ids: vec![7],
    }
    .sign(&cookie);
    let access = secure_access(cookie);
    let bearer =
        |token: &str| format!("n,a=robot,\x01host=a\x01auth=Bearer {token}\x01\x01").into_bytes();
    assert_eq!(login(&access, 0, "OAUTHBEARER", &[bearer(&token)]).as_deref(), Some("User:robot"));
    let mut mutator = Mutator::new(34);
    for turn in 0..MUTATIONS {
        let scram_first = b"n,,n=us=2Cer,r=nonce,ext=1";
        let (mechanism, messages) = match turn % 100 {
            0..10 => ("PLAIN", vec![mutator.mutate(b"user\0user\0a password")]),
            10..20 => ("SCRAM-SHA-512", vec![mutator.mutate(scram_first)]),
            20..40 => {
                let last = format!("c=biws,r=nonce,p={}=", BASE64.encode([1; 32]));
                ("SCRAM-SHA-256", vec![scram_first.to_vec(), mutator.mutate(last.as_bytes())])
            }
            40..70 => ("OAUTHBEARER", vec![mutator.mutate(&bearer(&token))]),
            _ => {
                let header = format!(
                    r#"{{"alg":"{}","kid":"1"}}"#,
                    ["RS256", "ES256", "none"][turn as usize % 3]
                );
                let parts = [
                    header.as_bytes(),
                    br#"{"iss":"issuer","aud":["pyralog"],"sub":"robot","exp":1e18}"#,
                    &[1; 64],
                ];
                let jwt = parts.map(|part| BASE64.encode(mutator.mutate(part))).join(".");
                ("OAUTHBEARER", vec![bearer(&jwt)])
            }
        };
        let before = ALLOCATOR.current_usage();
        ALLOCATOR.reset_peak_usage();
        let principal = login(&access, turn, mechanism, &messages);
        assert!(ALLOCATOR.peak_usage().saturating_sub(before) < PEAK_BYTES_MAX, "{messages:?}");
        let has_token = messages[0].windows(token.len()).any(|part| part == token.as_bytes());
        assert!(principal.is_none_or(|it| it == "User:robot" && has_token), "{messages:?}");
    }
}
