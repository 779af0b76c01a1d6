//! Parses the command line and runs the selected command.

use crate::bench::BenchCommand;
use crate::command::config::ConfigCommand;
use crate::command::dev::DevCommand;
use crate::local_cluster::{self, LocalClusterOptions};
use crate::node_flags::NodeFlags;
use crate::telemetry::LogFormat;
use crate::{Simulation, bench, command, run, telemetry};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser, Subcommand};
use pyralog_client::actors::ActorsArguments;
use pyralog_client::backup::BackupCommand;
use pyralog_client::batuta::BatutaCommand;
use pyralog_client::client_config::ClientConfigArguments;
use pyralog_client::cluster::ClusterCommand;
use pyralog_client::consume::ConsumeArguments;
use pyralog_client::cookie::CookieCommand;
use pyralog_client::counter::CounterCommand;
use pyralog_client::debug::DebugCommand;
use pyralog_client::flags::ApiFlags;
use pyralog_client::get::GetArguments;
use pyralog_client::grant::{GrantsArguments, RuleArguments};
use pyralog_client::group::GroupCommand;
use pyralog_client::id::IdArguments;
use pyralog_client::lease::LeaseCommand;
use pyralog_client::log::LogCommand;
use pyralog_client::login::{LoginArguments, TokenArguments};
use pyralog_client::mirror::MirrorCommand;
use pyralog_client::node::NodeCommand;
use pyralog_client::obelisk::ObeliskCommand;
use pyralog_client::produce::ProduceArguments;
use pyralog_client::quota::QuotaCommand;
use pyralog_client::restore::RestoreClusterArguments;
use pyralog_client::revocation::RevocationCommand;
use pyralog_client::schema::SchemaCommand;
use pyralog_client::sql::SqlArguments;
use pyralog_client::trigger::TriggerCommand;
use pyralog_client::user::UserCommand;
use pyralog_inspect::inspect::InspectArguments;
use pyralog_inspect::verify::VerifyArguments;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

/// Pyralog: a Kafka-compatible log database that syncs records to disk before it acknowledges
/// them.
///
/// `pyralog --role obelisk,pyramid --data-dir DIR` runs a node. `pyralog dev` runs a temporary
/// node for experiments.
#[derive(Debug, Parser)]
#[command(name = "pyralog", version = crate::build_info::VERSION, max_term_width = 100, args_conflicts_with_subcommands = false)]
pub struct Cli {
    #[command(flatten)]
    pub node: NodeFlags,
    #[command(subcommand)]
    pub command: Option<CliCommand>,
}

/// Subcommand.
#[derive(Debug, Subcommand)]
pub enum CliCommand {
    /// Run a node for experiments; its data is deleted afterwards unless --data-dir is given
    Dev {
        #[command(flatten)]
        node: NodeFlags,
        /// Use free ports instead of the default ones
        #[arg(long)]
        random_ports: bool,
        /// Load example logs about flights, airlines, airports, planes and weather, and run a
        /// slow stream of flights with a consumer group and a Batuta program
        #[arg(long)]
        demo: bool,
        /// Copy all topics and groups of the Kafka cluster at this address, which is only read
        #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["demo", "nodes"])]
        mirror: Option<String>,
        /// Run a cluster of this many Obelisks and as many Pyramids, each in its own process
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=5))]
        nodes: Option<u32>,
        #[command(subcommand)]
        command: Option<DevCommand>,
    },
    /// Create, list, describe, alter, delete and restore logs
    Log {
        #[command(subcommand)]
        command: LogCommand,
    },
    /// Append records to a log from lines, CSV or JSON
    Produce(ProduceArguments),
    /// Print the records of a log
    Consume(ConsumeArguments),
    /// Find the newest record with a key, or all its versions
    Get(GetArguments),
    /// Query logs with SQL, from the command line or interactively
    Sql(SqlArguments),
    /// Run, test and deploy programs in the Batuta language
    Batuta {
        #[command(subcommand)]
        command: BatutaCommand,
    },
    /// List, describe, reset and delete consumer groups
    Group {
        #[command(subcommand)]
        command: GroupCommand,
    },
    /// Generate unique, time-ordered ids, or decode one
    Id(IdArguments),
    /// Create and increment counters
    Counter {
        #[command(subcommand)]
        command: CounterCommand,
    },
    /// Acquire, renew and release leases (distributed locks with fencing tokens)
    Lease {
        #[command(subcommand)]
        command: LeaseCommand,
    },
    /// Create or rotate the shared secret of a cluster
    Cookie {
        #[command(subcommand)]
        command: CookieCommand,
    },
    /// Log in to a cluster; later commands then go there
    Login(LoginArguments),
    /// Forget a login
    Logout {
        /// The profile [default: the current one]
        #[arg(long, env = "PYRALOG_PROFILE", value_name = "NAME")]
        profile: Option<String>,
    },
    /// Create, list and delete users, and change their passwords
    User {
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Allow or deny something to a user or a program
    Grant(RuleArguments),
    /// Delete the rules that `grant` has added with the same flags
    Revoke(RuleArguments),
    /// List the rules
    Grants(GrantsArguments),
    /// Limit the bytes per second of users
    Quota {
        #[command(subcommand)]
        command: QuotaCommand,
    },
    /// Print a token of the current login, for scripts
    Token(TokenArguments),
    /// Revoke single tokens and certificates
    Revocation {
        #[command(subcommand)]
        command: RevocationCommand,
    },
    /// Print the settings with which a Kafka client logs in
    ClientConfig(ClientConfigArguments),
    /// Show and change how the cluster repairs and balances itself
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// List, pause, reset and replay triggers and subscriptions
    Trigger {
        #[command(subcommand)]
        command: TriggerCommand,
    },
    /// Register, check and show schemas of Avro, Protobuf and JSON Schema
    Schema {
        #[command(subcommand)]
        command: SchemaCommand,
    },
    /// Copy topics and groups from Kafka or another cluster, with their offsets
    Mirror {
        #[command(subcommand)]
        command: MirrorCommand,
    },
    /// Show, complete and check the backup in the bucket
    Backup {
        #[command(subcommand)]
        command: BackupCommand,
    },
    /// Restore a whole cluster from the bucket into a new one
    Restore(RestoreClusterArguments),
    /// List nodes, and drain, replace or remove Pyramids
    Node {
        #[command(subcommand)]
        command: NodeCommand,
    },
    /// List, add and remove Obelisks, the coordinators of the cluster
    Obelisk {
        #[command(subcommand)]
        command: ObeliskCommand,
    },
    /// Show the supervision tree; list named actors and send them messages
    Actors(ActorsArguments),
    /// Show the status of the cluster and of a node
    Status {
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Show the contents of files in a data directory; read-only, works without a node
    Inspect(InspectArguments),
    /// Verify all files of a data directory; read-only, the node must be stopped
    Verify(VerifyArguments),
    /// Check the configuration
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Print the completions of a shell
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command
    #[command(hide = true)]
    Man {
        /// The folder for the pages.
        folder: std::path::PathBuf,
    },
    /// Run benchmarks
    Bench {
        #[command(subcommand)]
        command: BenchCommand,
    },
    /// Inject faults; the node must run with --debug-faults
    Debug {
        #[command(subcommand)]
        command: DebugCommand,
    },
}

/// Runs the program and returns its exit code.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    main_in(None, arguments.into_iter().collect())
}

/// Like [`main`], on a simulated machine if there is one.
pub fn main_in(simulation: Option<Arc<dyn Simulation>>, arguments: Vec<OsString>) -> ExitCode {
    let cli = match Cli::try_parse_from(arguments) {
        Ok(cli) => cli,
        Err(mut error) => {
            suggest_transposed_command(&mut error);
            // clap reports `--help` and `--version` as errors with status 0.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    let (format, outcome) = match start_logging(&cli) {
        Ok(format) => (format, dispatch(cli, simulation)),
        Err(failure) => (LogFormat::Text, Err(failure)),
    };
    let Err(failure) = outcome else { return ExitCode::SUCCESS };
    match format {
        _ if failure.is_broken_pipe() => {}
        LogFormat::Text => output::print_note(&failure.to_string()),
        LogFormat::Json => telemetry::log_exit(&failure),
    }
    failure.exit_code()
}

/// A node logs its events, in the format that it is given. Other commands log only warnings.
fn start_logging(cli: &Cli) -> Result<LogFormat, Failure> {
    let (level, format) = match &cli.command {
        None if cli.node.selects_node() => ("info", LogFormat::of_node(cli.node.log_format)?),
        Some(CliCommand::Dev { node, demo, mirror, command: None, .. }) => {
            // The events of the start would push the text of the demo or the mirror off the screen.
            let level = if *demo || mirror.is_some() { "warn" } else { "info" };
            (level, LogFormat::of_node(node.log_format.or(cli.node.log_format))?)
        }
        _ => ("warn", LogFormat::Text),
    };
    // ractor_cluster logs each reconnection. Pyralog logs these events itself.
    telemetry::start(&format!("{level},ractor_cluster=error"), format);
    Ok(format)
}

/// Suggests a command if two letters were transposed. clap does not recognise `lgo` as `log`,
/// because the words are too short.
fn suggest_transposed_command(error: &mut clap::Error) {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return;
    }
    let Some(ContextValue::String(given)) = error.get(ContextKind::InvalidSubcommand) else {
        return;
    };
    let commands = Cli::command();
    let has_suggestion = error.get(ContextKind::SuggestedSubcommand).is_some();
    // These are top-level commands, but the typo may be in a nested one. So a suggestion of clap is
    // replaced only if two letters were swapped, which is one edit for OSA and two for Levenshtein.
    let suggestion = commands.get_subcommands().map(clap::Command::get_name).find(|name| {
        strsim::osa_distance(given, name) == 1
            && (!has_suggestion || strsim::levenshtein(given, name) == 2)
    });
    if let Some(suggestion) = suggestion {
        let suggestion = ContextValue::Strings(vec![suggestion.to_owned()]);
        error.insert(ContextKind::SuggestedSubcommand, suggestion);
    }
}

/// Prints the help when no command and no node flags were given. A node is not started, because
/// its data directory would be a guess.
fn missing_command() -> Failure {
    let help = Cli::command().render_long_help();
    let _ = writeln!(std::io::stderr().lock(), "{help}");
    Failure::new(FailureStatus::Usage, "no command and no node to run")
        .help("run `pyralog dev` to try things out, or give --role, --config or --data-dir to start a node")
}

fn dispatch(cli: Cli, simulation: Option<Arc<dyn Simulation>>) -> Result<(), Failure> {
    let Cli { node, command } = cli;
    let Some(command) = command else {
        return if node.selects_node() {
            run::node(node, simulation)
        } else {
            Err(missing_command())
        };
    };
    match command {
        CliCommand::Dev { node: more, random_ports, demo, mirror, nodes, command } => {
            let flags = node.merge(more);
            match (command, nodes) {
                (Some(command), _) => command::dev::run(command, flags.data_dir.as_deref()),
                (None, None) => run::dev(flags, random_ports, demo, mirror.as_deref(), simulation),
                (None, Some(_)) if flags.secure || flags.host.is_some() => {
                    let message = "`dev --nodes` runs on loopback, without logins";
                    Err(Failure::new(FailureStatus::Usage, message)
                        .help("omit --secure and --host, or --nodes"))
                }
                (None, Some(nodes)) => {
                    let (data_dir, log_format) = (flags.data_dir, flags.log_format);
                    local_cluster::run(&LocalClusterOptions {
                        nodes,
                        data_dir,
                        config: flags.config,
                        random_ports,
                        log_format,
                        tier_url: flags.tier_url,
                        demo,
                    })
                }
            }
        }
        CliCommand::Config { command: ConfigCommand::Check { node: more, output } } => {
            command::config::check(&node.merge(more), output.format)
        }
        CliCommand::Log { command } => pyralog_client::log::run(command),
        CliCommand::Produce(arguments) => pyralog_client::produce::run(arguments),
        CliCommand::Consume(arguments) => pyralog_client::consume::run(arguments),
        CliCommand::Get(arguments) => pyralog_client::get::run(arguments),
        CliCommand::Sql(arguments) => pyralog_client::sql::run(arguments),
        CliCommand::Batuta { command } => pyralog_client::batuta::run(command),
        CliCommand::Id(arguments) => pyralog_client::id::run(arguments),
        CliCommand::Group { command } => pyralog_client::group::run(command),
        CliCommand::Counter { command } => pyralog_client::counter::run(command),
        CliCommand::Lease { command } => pyralog_client::lease::run(command),
        CliCommand::Cookie { command } => pyralog_client::cookie::run(command),
        CliCommand::Login(arguments) => pyralog_client::login::login(arguments),
        CliCommand::Logout { profile } => pyralog_client::login::logout(profile),
        CliCommand::User { command } => pyralog_client::user::run(command),
        CliCommand::Grant(arguments) => pyralog_client::grant::grant(&arguments),
        CliCommand::Revoke(arguments) => pyralog_client::grant::revoke(&arguments),
        CliCommand::Grants(arguments) => pyralog_client::grant::list(&arguments),
        CliCommand::Quota { command } => pyralog_client::quota::run(command),
        CliCommand::Revocation { command } => pyralog_client::revocation::run(command),
        CliCommand::Token(arguments) => pyralog_client::login::print_token(&arguments),
        CliCommand::ClientConfig(arguments) => pyralog_client::client_config::run(&arguments),
        CliCommand::Cluster { command } => pyralog_client::cluster::run(command),
        CliCommand::Trigger { command } => pyralog_client::trigger::run(command),
        CliCommand::Schema { command } => pyralog_client::schema::run(command),
        CliCommand::Mirror { command } => pyralog_client::mirror::run(command),
        CliCommand::Backup { command } => pyralog_client::backup::run(command),
        CliCommand::Restore(arguments) => pyralog_client::restore::cluster(arguments),
        CliCommand::Node { command } => pyralog_client::node::run(command),
        CliCommand::Obelisk { command } => pyralog_client::obelisk::run(command),
        CliCommand::Actors(arguments) => pyralog_client::actors::run(arguments),
        CliCommand::Status { api } => pyralog_client::status::run(&api),
        CliCommand::Inspect(arguments) => pyralog_inspect::inspect::run(&arguments),
        CliCommand::Verify(arguments) => pyralog_inspect::verify::run(&arguments),
        CliCommand::Debug { command } => pyralog_client::debug::run(command),
        CliCommand::Completions { shell } => command::completions::print(shell, Cli::command()),
        CliCommand::Man { folder } => command::completions::write_manual(&folder, Cli::command()),
        CliCommand::Bench { command } => bench::run(&command),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_definitions_are_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn node_flags_may_stand_on_either_side_of_dev() {
        let cli =
            Cli::try_parse_from(["pyralog", "--data-dir", "a", "dev", "--node-id", "n"]).unwrap();
        let Some(CliCommand::Dev { node, .. }) = cli.command else { panic!("dev") };
        let flags = cli.node.merge(node);
        assert_eq!((flags.data_dir, flags.node_id), (Some("a".into()), Some("n".into())));
    }
}
