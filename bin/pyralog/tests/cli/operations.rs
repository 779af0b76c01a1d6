//! Runs the commands of `docs/operations.md` exactly as they are written. They run in a network
//! namespace, where the default ports are free, with a temporary directory in place of `/` and a
//! shell function in place of systemd.

use std::path::Path;
use std::process::Output;
use tempfile::TempDir;

/// Directories in the documentation.
const FOLDERS: [&str; 4] = ["/var/lib/pyralog", "/etc/pyralog", "/backup", "/mnt/new"];

/// Shell functions for the commands. `pyralog` with node flags starts a node, waits until it is
/// ready and stops it. If `$stays` is set, the node runs until the end of the script.
const SHELL: &str = r#"
set -euo pipefail
ip link set lo up
declare -A exec_start process
stays=""
trap 'status=$?; kill -9 $(jobs -p) 2> /dev/null || true; wait; exit $status' EXIT

await_ready() {
    until grep -qx ready "$1.out"; do
        kill -0 "${process[$1]}" 2> /dev/null || { cat "$1.err" >&2; return 1; }
        read -r -t 0.05 <> <(:) || true
    done
}
spawn() {
    local name="$1"
    shift
    : > "$name.out"
    "$@" --end-with $$ > "$name.out" 2> "$name.err" &
    process[$name]=$!
}
systemctl() {
    local action="$1" unit
    shift
    for unit in "$@"; do
        case "$action" in
            # Split the command into words.
            start) spawn "$unit" ${exec_start[$unit]}; await_ready "$unit" ;;
            stop)
                [ -n "${process[$unit]:-}" ] || continue
                kill "${process[$unit]}"
                wait "${process[$unit]}"
                unset "process[$unit]" ;;
        esac
    done
}
pyralog() {
    case "$1" in
        --*)
            spawn "${stays:-by-hand}" "$binary" "$@"
            [ -z "$stays" ] || return 0
            await_ready by-hand
            systemctl stop by-hand ;;
        *) "$binary" "$@" ;;
    esac
}
expect() {
    [ "$1" = "$2" ] || { echo "expected '$2', found '$1'" >&2; return 1; }
}
refused() {
    if "$@"; then echo "this should have failed: $*" >&2; return 1; fi
}
"#;

/// A page of the documentation, and the directory that replaces `/`.
struct Host {
    page: String,
    root: TempDir,
}

impl Host {
    fn new() -> Host {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations.md");
        let root = tempfile::tempdir().unwrap();
        for folder in FOLDERS {
            std::fs::create_dir_all(root.path().join(&folder[1..])).unwrap();
        }
        Host { page: std::fs::read_to_string(path).unwrap(), root }
    }

    fn section(&self, heading: &str) -> &str {
        let section = self.page.split("\n## ").find(|section| section.starts_with(heading));
        section.unwrap_or_else(|| panic!("the page has no heading '{heading}'"))
    }

    /// The shell blocks below a heading. Their number must be `COUNT`.
    #[track_caller]
    fn blocks<const COUNT: usize>(&self, heading: &str) -> [String; COUNT] {
        let blocks = self.section(heading).split("```sh\n").skip(1);
        let blocks = blocks.map(|rest| rest.split("```").next().unwrap().to_owned());
        blocks.collect::<Vec<_>>().try_into().unwrap_or_else(|found| panic!("{heading}: {found:?}"))
    }

    /// The systemd services below a heading, as shell assignments for the `systemctl` function.
    fn services(&self, heading: &str) -> String {
        let units = self.section(heading).split("```ini\n# /etc/systemd/system/").skip(1);
        let units = units.map(|unit| {
            let name = unit.split(".service").next().unwrap();
            let exec = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
            format!("exec_start[{name}]='{exec}'\n")
        });
        units.collect()
    }

    fn placed(&self, text: &str) -> String {
        // The path of the checkout may have spaces.
        let program = self.root.path().join("pyralog-program");
        if !program.exists() {
            std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_pyralog"), &program).unwrap();
        }
        let text = text.replace("/usr/local/bin/pyralog", program.to_str().unwrap());
        FOLDERS.iter().fold(text, |text, folder| {
            text.replace(folder, self.root.path().join(&folder[1..]).to_str().unwrap())
        })
    }

    /// Runs a script with the services below `heading`.
    #[track_caller]
    fn run(&self, heading: &str, script: &str) {
        let script = format!("{SHELL}{}{script}", self.services(heading));
        let script = self.placed(&script);
        let output = in_own_network(self.root.path(), &script);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        assert!(output.status.success(), "{}\n{stdout}\n{stderr}", output.status);
    }
}

fn in_own_network(folder: &Path, script: &str) -> Output {
    let mut command = crate::process::unshare();
    command.args(["--net", "--uts", "bash", "-c", script]);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("PYRALOG_") {
            command.env_remove(name);
        }
    }
    // Nodes without --cookie-file store the cookie in this directory, and `pyralog login` its profile.
    command.env("XDG_STATE_HOME", folder).env("XDG_CONFIG_HOME", folder);
    command.env("binary", env!("CARGO_BIN_EXE_pyralog"));
    command.current_dir(folder).output().unwrap()
}

/// Fails the test if network namespaces are not available.
fn require_own_network() {
    let output = in_own_network(Path::new("/"), "ip link set lo up");
    let reason = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "this test needs a network namespace: {reason}");
}

/// Heading of the section with the two-tier services.
const TWO_TIERS: &str = "# Operations";

#[test]
#[ignore = "needs namespaces"]
fn a_pyramid_is_restored_from_its_backup() {
    require_own_network();
    let host = Host::new();
    let [start] = host.blocks(TWO_TIERS);
    let [back_up] = host.blocks("Back up");
    let [unpack, restore] = host.blocks("Restore a Pyramid");
    let script = format!(
        r#"{start}
        pyralog log create flights
        echo one | pyralog produce flights
        {back_up}
        echo two | pyralog produce flights
        pyralog log create later
        {unpack}
        refused timeout 60 ${{exec_start[pyralog-pyramid]}} > refused.out 2> refused.err
        refused grep -qx ready refused.out
        grep 'only the newest copy may start' refused.err
        grep -e '--restored' refused.err
        {restore}
        expect "$(pyralog consume flights --until-end)" one
        echo three | pyralog produce flights
        echo four | pyralog produce later
        systemctl stop pyralog-pyramid
        systemctl start pyralog-pyramid
        expect "$(pyralog consume flights --until-end | tr '\n' ' ')" 'one three '
        expect "$(pyralog consume later --until-end)" four
        "#
    );
    host.run(TWO_TIERS, &script);
}

#[test]
#[ignore = "needs namespaces"]
fn a_restored_pyramid_serves_nothing_before_an_obelisk_accepts_it() {
    require_own_network();
    let host = Host::new();
    let [start] = host.blocks(TWO_TIERS);
    let [back_up] = host.blocks("Back up");
    let [unpack, _] = host.blocks("Restore a Pyramid");
    let script = format!(
        r#"{start}
        pyralog log create flights
        echo one | pyralog produce flights
        {back_up}
        systemctl stop pyralog-obelisk pyralog-pyramid
        # The directory is unchanged, so the node serves without an Obelisk.
        systemctl start pyralog-pyramid
        echo two | pyralog produce flights
        {unpack}
        spawn pyralog-pyramid ${{exec_start[pyralog-pyramid]}}
        until grep -q 'is not served before an Obelisk accepts it' pyralog-pyramid.err; do
            read -r -t 0.05 <> <(:) || true
        done
        echo three > three
        refused timeout 60 $binary produce flights < three 2> refused.err
        grep unavailable refused.err
        refused grep -qx ready pyralog-pyramid.out
        # The Obelisk rejects the old copy, which has accepted no records.
        systemctl start pyralog-obelisk
        refused wait "${{process[pyralog-pyramid]}}"
        grep 'only the newest copy may start' pyralog-pyramid.err
        "#
    );
    host.run(TWO_TIERS, &script);
}

#[test]
#[ignore = "needs namespaces"]
fn everything_is_restored_together() {
    require_own_network();
    let host = Host::new();
    let [start] = host.blocks(TWO_TIERS);
    let [back_up] = host.blocks("Back up");
    let [restore] = host.blocks("Restore everything");
    let script = format!(
        r#"{start}
        pyralog log create flights
        echo one | pyralog produce flights
        pyralog counter create tickets
        expect "$(pyralog counter next tickets)" 1
        {back_up}
        id="$(pyralog id)"
        expect "$(pyralog counter next tickets)" 2
        pyralog log create later
        echo two | pyralog produce flights
        {restore}
        expect "$(pyralog consume flights --until-end)" one
        expect "$(pyralog log list | grep -c later)" 0
        [ "$(pyralog counter next tickets)" -gt "$((1 << 32))" ]
        [ "$(pyralog id)" -gt "$id" ]
        "#
    );
    host.run(TWO_TIERS, &script);
}

#[test]
#[ignore = "needs namespaces"]
fn a_pyramid_moves_with_its_data() {
    require_own_network();
    let host = Host::new();
    let [start] = host.blocks(TWO_TIERS);
    let [copy] = host.blocks("Move a node");
    let moved = host.services(TWO_TIERS).replace("/var/lib/pyralog/pyramid", "/mnt/new/pyramid");
    let script = format!(
        r#"{start}
        pyralog log create flights
        echo one | pyralog produce flights
        {copy}
        {moved}
        systemctl start pyralog-pyramid
        expect "$(pyralog consume flights --until-end)" one
        "#
    );
    host.run(TWO_TIERS, &script);
}

#[test]
#[ignore = "needs namespaces"]
fn several_hosts_form_a_cluster_and_an_obelisk_is_replaced() {
    require_own_network();
    let host = Host::new();
    let [obelisk, pyramid] = host.blocks("Three Obelisks");
    let [another_pyramid] = host.blocks("Several Pyramids");
    let another_pyramid = another_pyramid
        .replace("--role pyramid", "--role pyramid --node-id host-5")
        .replace("/pyralog/pyramid ", "/pyralog/pyramid-5 ");
    let [remove, add] = host.blocks("Replace an Obelisk");
    // Each host has its own name, address and directory.
    let [first, second, third] = [1, 2, 3].map(|number| {
        let command = obelisk
            .replace("--role obelisk", &format!("--role obelisk --node-id host-{number}"))
            .replace("/pyralog/obelisk ", &format!("/pyralog/obelisk-{number} "))
            .replace("--listen-addr 10.0.0.1:", &format!("--listen-addr 10.0.0.{number}:"));
        let http = format!("PYRALOG_OBELISK_HTTP_ADDR=127.0.0.1:710{number}");
        format!("stays=host-{number}\nexport {http}\n{command}")
    });
    let script = format!(
        r#"for number in 1 2 3 4 5; do ip address add 10.0.0.$number/32 dev lo; done
        {first}
        {second}
        {third}
        for number in 1 2 3; do await_ready host-$number; done
        stays=host-4
        {pyramid}
        await_ready host-4
        stays=host-5
        {another_pyramid}
        await_ready host-5
        refused pyralog status --server http://10.0.0.4:8080
        pyralog login https://10.0.0.4:8080 --cookie-file /etc/pyralog/cookie
        until pyralog status | grep -E 'storage +2 of 2'; do read -r -t 0.05 <> <(:) || true; done
        pyralog log create flights
        deciding() {{ pyralog obelisk list | grep -cE 'leader|voter'; }}
        expect "$(deciding)" 3
        systemctl stop host-3
        rm -r /var/lib/pyralog/obelisk-3
        {remove}
        expect "$(deciding)" 2
        {third}
        await_ready host-3
        {add}
        expect "$(deciding)" 3
        "#
    );
    host.run(TWO_TIERS, &script);
}

#[test]
#[ignore = "needs namespaces"]
fn a_node_of_both_roles_is_split() {
    require_own_network();
    let host = Host::new();
    let [split] = host.blocks("Split a node");
    let script = format!(
        r#"systemctl start pyralog
        pyralog log create flights
        echo one | pyralog produce flights
        pyralog counter create tickets
        expect "$(pyralog counter next tickets)" 1
        {split}
        expect "$(pyralog consume flights --until-end)" one
        echo two | pyralog produce flights
        [ "$(pyralog counter next tickets)" -gt 1 ]
        pyralog log create later
        expect "$(pyralog obelisk list | grep -cE 'leader|voter')" 1
        exec_start[pyralog-obelisk]="${{exec_start[pyralog-obelisk]% --pharaoh-endpoints*}}"
        systemctl stop pyralog-pyramid pyralog-obelisk
        systemctl start pyralog-obelisk pyralog-pyramid
        expect "$(pyralog consume flights --until-end | tr '\n' ' ')" 'one two '
        "#
    );
    host.run("Split a node", &script);
}

#[test]
#[ignore = "needs namespaces"]
fn a_second_pyramid_runs_on_the_same_host() {
    require_own_network();
    let host = Host::new();
    let [start] = host.blocks(TWO_TIERS);
    // A second Pyramid on the same host needs its own name.
    let second = "--role pyramid --data-dir /var/lib/pyralog/second --listen-addr 127.0.0.1:0 \
                  --http-addr 127.0.0.1:8081 --link-addr 127.0.0.1:0 \
                  --pharaoh-endpoints 127.0.0.1:7070 --cookie-file /etc/pyralog/cookie";
    let script = format!(
        r#"{start}
        pyralog log create flights
        refused timeout 60 $binary {second} 2> refused.err
        grep -e 'another name with --node-id' refused.err
        stays=second
        pyralog {second} --node-id another
        await_ready second
        until pyralog status | grep -E 'storage +2 of 2'; do read -r -t 0.05 <> <(:) || true; done
        # The partitions of a log are on both nodes, and Kafka clients find them through either one.
        pyralog log create there --partitions 4 --server 127.0.0.1:8081
        leaders="$(kcat -b 127.0.0.1:9092 -L -t there | grep -o 'leader [0-9]*' | sort -u | wc -l)"
        expect "$leaders" 2
        seq 8 > numbers
        kcat -b 127.0.0.1:9092 -t there -P -l numbers
        expect "$(kcat -b 127.0.0.1:9092 -t there -C -e -q | sort | tr '\n' ' ')" '1 2 3 4 5 6 7 8 '
        "#
    );
    host.run(TWO_TIERS, &script);
}
