//! Selects the cookie of a node.

use crate::config::NodeSettings;
use pyralog_cluster::Cookie;
use pyralog_env::Entropy;
use pyralog_text::failure::Failure;

/// Reads the cookie from the configured file, or otherwise from the default file in the user's
/// state directory. The file is created if necessary. A node with both roles needs no other node,
/// so it uses a random cookie if the default file is not usable.
pub fn node_cookie(settings: &NodeSettings, entropy: &dyn Entropy) -> Result<Cookie, Failure> {
    if let Some(path) = &settings.cookie_file {
        return Cookie::read_or_create(path, entropy).map_err(Failure::failed);
    }
    let roles = settings.roles();
    let alone = roles.obelisk && roles.pyramid;
    let own = Cookie::default_path().map(|path| Cookie::read_or_create(&path, entropy));
    match own {
        Some(Ok(cookie)) => Ok(cookie),
        Some(Err(error)) if alone => {
            tracing::warn!("other nodes cannot connect to this one: {error}");
            Ok(random(entropy))
        }
        None if alone => Ok(random(entropy)),
        Some(Err(error)) => Err(Failure::failed(error)),
        None => {
            Err(Failure::failed("no file for the cluster's secret: there is no home directory")
                .help("use --cookie-file FILE with the same content on every node of the cluster"))
        }
    }
}

fn random(entropy: &dyn Entropy) -> Cookie {
    let halves = [entropy.next_u128(), entropy.next_u128()];
    let mut secret = [0; 32];
    secret[..16].copy_from_slice(&halves[0].to_le_bytes());
    secret[16..].copy_from_slice(&halves[1].to_le_bytes());
    Cookie::from_bytes(secret)
}
