//! `pyralog client-config`: the settings with which a Kafka client logs in.

use crate::client::block_on;
use crate::flags::ServerFlags;
use crate::password::read_secret;
use clap::{Args, ValueEnum};
use pyralog_api::LoginDescription;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use serde_json::json;
use std::path::PathBuf;

const MECHANISM: &str = "SCRAM-SHA-256";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum KafkaClient {
    /// Properties for `kcat -F`, and for all clients on librdkafka
    #[value(alias = "librdkafka")]
    Kcat,
    /// Properties for Java clients and Kafka's own tools
    Java,
    /// The arguments of kafka-python's classes, as JSON
    KafkaPython,
    /// The argument of `new Kafka(…)`, as JSON
    Kafkajs,
}

#[derive(Debug, Args)]
pub struct ClientConfigArguments {
    /// Name of the user
    user: String,
    /// The client
    #[arg(long = "for", default_value = "kcat", value_name = "CLIENT")]
    client: KafkaClient,
    /// File with the user's password, or '-' [default: the settings have a placeholder]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Where the certificate of the CA is written
    #[arg(long, default_value = "pyralog-ca.pem", value_name = "FILE")]
    write_ca: PathBuf,
    #[command(flatten)]
    server: ServerFlags,
}

pub fn run(arguments: &ClientConfigArguments) -> Result<(), Failure> {
    let (client, user) = (arguments.server.client()?, &arguments.user);
    let password =
        arguments.password_file.as_deref().map_or(Ok("PASSWORD".to_owned()), read_secret)?;
    let LoginDescription { kafka, ca_pem, .. } = block_on(client.get("/v1/login"))?;
    let ca_pem = ca_pem.as_deref().or(client.ca_pem());
    let write = |pem| {
        std::fs::write(&arguments.write_ca, pem)
            .and_then(|()| std::path::absolute(&arguments.write_ca))
    };
    let ca_file = ca_pem.map(write).transpose();
    let ca_file = ca_file.map_err(|error| {
        Failure::failed(format!("cannot write {}: {error}", arguments.write_ca.display()))
    })?;
    let ca_file = ca_file.map(|path| path.display().to_string());
    ca_file
        .iter()
        .for_each(|path| output::print_note(&format!("wrote the certificate of the CA to {path}")));
    let common = format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nsasl.mechanism={MECHANISM}",
        kafka.join(",")
    );
    output::print_line(match arguments.client {
        KafkaClient::Kcat => {
            let ca = ca_file.map(|path| format!("\nssl.ca.location={path}")).unwrap_or_default();
            format!("{common}\nsasl.username={user}\nsasl.password={password}{ca}")
        }
        KafkaClient::Java => {
            let quoted = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
            let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
            let login = format!(
                "{module} required username=\"{}\" password=\"{}\";",
                quoted(user),
                quoted(&password)
            );
            let ca = ca_file.map(|path| {
                format!(
                    "\nssl.truststore.type=PEM\nssl.truststore.location={}",
                    java_property(&path)
                )
            });
            format!(
                "{common}\nsasl.jaas.config={}{}",
                java_property(&login),
                ca.unwrap_or_default()
            )
        }
        KafkaClient::KafkaPython => format!(
            "{:#}",
            json!({
                "bootstrap_servers": kafka, "security_protocol": "SASL_SSL", "sasl_mechanism": MECHANISM,
                "sasl_plain_username": user, "sasl_plain_password": password, "ssl_cafile": ca_file,
            })
        ),
        KafkaClient::Kafkajs => {
            let ssl = ca_pem.map_or(json!(true), |pem| json!({ "ca": [pem] }));
            let sasl = json!({ "mechanism": MECHANISM.to_lowercase(), "username": user, "password": password });
            format!("{:#}", json!({ "brokers": kafka, "ssl": ssl, "sasl": sasl }))
        }
    })
}

/// Java reads a file of properties as Latin-1, and takes a backslash as an escape.
fn java_property(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}
