//! Checks that pages of the documentation match the tables in the code. `PYRALOG_WRITE_DOCS=1
//! cargo test --workspace --test cli docs` updates those of errors and settings.

use crate::process::TestNode;
use pyralog::{ConfigSection, KEYS};
use pyralog_model::{ErrorCode, Remedy};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::io::{Read, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

#[track_caller]
fn check_page(name: &str, expect: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name);
    if std::env::var_os("PYRALOG_WRITE_DOCS").is_some() {
        std::fs::write(&path, expect).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == expect,
        "docs/{name} is outdated: run PYRALOG_WRITE_DOCS=1 cargo test --workspace --test cli docs"
    );
}

#[test]
fn every_error_code_is_documented() {
    let mut page = String::from(
        "# Error codes\n\n\
         Every error of the `/v1` API and of the command line has one of these codes. Over HTTP it is\n\
         `{\"error\": {\"code\", \"message\", \"remedy\"}}`; the command line prints the code in parentheses.\n\n\
         | code | meaning | `remedy` |\n|---|---|---|\n",
    );
    for code in ErrorCode::ALL {
        let remedy = match code.remedy() {
            _ if *code == ErrorCode::Timeout => {
                "`retry`: repeat a read. A change may have happened: check that first, or use an \
                 idempotency key"
            }
            Remedy::Retry => "`retry`: wait, then send the request again",
            Remedy::GoElsewhere => "`go-elsewhere`: send the request to another node",
            Remedy::Refresh => "`refresh`: reload metadata, then retry",
            Remedy::GiveUp => "`give-up`: change the request",
            Remedy::Repair => "`repair`: check the node and its log output",
        };
        writeln!(page, "| `{code}` | {} | {remedy} |", code.meaning()).unwrap();
    }
    page.push_str(
        "\n## Exit codes of the command line\n\n\
         | code | meaning |\n|---|---|\n\
         | 0 | The command succeeded. |\n\
         | 1 | The command failed. Retrying does not help. |\n\
         | 2 | The command line or the configuration is invalid. |\n\
         | 3 | The requested log, group, key or other object does not exist. |\n\
         | 4 | The command failed. It may succeed later or on another node. After `timeout` or a lost connection it may have had its effect. |\n\
         | 74 | The node stopped because its storage failed. |\n",
    );
    check_page("errors.md", &page);
}

#[test]
fn every_key_is_documented() {
    let mut page = String::from(
        "# Configuration\n\n\
         A node reads its settings from four sources. Later sources override earlier ones:\n\n\
         1. the defaults below (`pyralog dev` enables `auto_create_logs`),\n\
         2. a TOML file: `--config FILE` or `PYRALOG_CONFIG`,\n\
         3. the environment: `PYRALOG_<SECTION>_<KEY>`, such as `PYRALOG_PYRAMID_LISTEN_ADDR`,\n\
         4. flags: `--listen-addr`, `--data-dir`, … (`pyralog --help`).\n\n\
         `pyralog config check` prints every key with its value and origin, and warns about settings that\n\
         are not safe. A file may contain both sections. Unknown keys and invalid values are errors, which\n\
         show their line. An empty environment variable counts as not set. If the key needs a value, the node\n\
         logs a warning.\n\n\
         The defaults of memory are for a small machine. They [grow](sizing.md#large-machines) with `cores` and `memory`.\n\n\
         A node with `--role obelisk` reads `[obelisk]`, and its flags set keys of that section. All other nodes\n\
         take name, data directory and addresses from `[pyramid]`. A node with both roles reads from `[obelisk]`\n\
         only `secure` and the keys that `[pyramid]` lacks, and its Obelisk listens on `link_addr`.\n\n\
         Sizes: `1GB` is 10⁹ bytes, `1GiB` is 2³⁰, a number without a unit is bytes. Outside of a file, lists are\n\
         comma-separated. A node that other machines can reach demands TLS and logins\n\
         ([security.md](security.md)). Links to other machines also require a `cookie_file`.\n",
    );
    for section in ConfigSection::ALL {
        write!(page, "\n## `[{section}]`\n\n| key | default | meaning |\n|---|---|---|\n").unwrap();
        for key in KEYS.iter().filter(|key| key.section == section) {
            let default = if key.default.is_empty() {
                "—".to_owned()
            } else {
                format!("`{}`", key.default)
            };
            writeln!(page, "| `{}` | {default} | {} |", key.name, key.meaning).unwrap();
        }
    }
    check_page("configuration.md", &page);
}

#[test]
fn every_metric_is_documented() {
    let bucket = tempfile::tempdir().unwrap();
    let node = TestNode::dev(&["--tier", bucket.path().to_str().unwrap()]);
    let mut stream = TcpStream::connect(node.http.trim_start_matches("http://")).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\nhost: localhost\r\n\r\n").unwrap();
    let mut served = String::new();
    stream.read_to_string(&mut served).unwrap();
    let names = |text: &str, prefix: &str| -> BTreeSet<String> {
        let rests = text.lines().filter_map(|line| line.strip_prefix(prefix));
        rests.filter_map(|rest| rest.split([' ', '`']).next()).map(str::to_owned).collect()
    };
    let documented = names(include_str!("../../../../docs/metrics.md"), "| `");
    assert_eq!(documented, names(&served, "# TYPE "));
}
