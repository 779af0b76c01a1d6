//! The settings of share groups in DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use super::session_for;
use crate::context::KafkaContext;
use crate::handlers::configs::{ConfigEntry, DEFAULT_CONFIG, config_type};
use crate::kafka_errors::{INVALID_CONFIG, KafkaError, REQUEST_TIMED_OUT, error_with_message};
use crate::request::KafkaRequest;
use pyralog_model::{ApiError, ErrorCode};
use pyralog_shares::{SHARE_SETTINGS, SettingChanges, ShareSettingKey, ShareSettingKind};

/// Kafka's code of the source of a setting that a group has itself.
const GROUP_CONFIG: i8 = 8;
/// No valid request changes more settings.
const CHANGES_MAX: usize = 100;

pub(in crate::handlers) async fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
    group: &str,
) -> Result<Vec<ConfigEntry>, KafkaError> {
    let given =
        session_for(context, request, group)?.settings(group).await.map_err(config_error)?;
    let entry = |key: &ShareSettingKey| {
        let own =
            given.get(key.name).map(|value| (key.name.to_owned(), value.clone(), GROUP_CONFIG));
        let synonyms = Vec::from_iter(own.into_iter().chain([(
            key.name.to_owned(),
            key.default.to_owned(),
            DEFAULT_CONFIG,
        )]));
        let config_type = match key.kind {
            ShareSettingKind::Number(_, max) if max > i32::MAX as u64 => config_type::LONG,
            ShareSettingKind::Number(..) => config_type::INT,
            ShareSettingKind::Flag => config_type::BOOLEAN,
            ShareSettingKind::Text => config_type::STRING,
        };
        let (key, documentation, (_, value, source)) =
            (key.name.to_owned(), key.meaning, synonyms[0].clone());
        ConfigEntry { key, value, source, read_only: false, config_type, documentation, synonyms }
    };
    Ok(SHARE_SETTINGS.iter().map(entry).collect())
}

pub(in crate::handlers) async fn alter(
    context: &KafkaContext,
    request: &KafkaRequest,
    group: &str,
    values: impl ExactSizeIterator<Item = Result<(String, Option<String>), KafkaError>>,
    replaces_all: bool,
    validate_only: bool,
) -> Result<(), KafkaError> {
    let session = session_for(context, request, group)?;
    if values.len() > CHANGES_MAX {
        return Err((
            INVALID_CONFIG,
            format!("a share group has only {} settings", SHARE_SETTINGS.len()),
        ));
    }
    let changes = SettingChanges { values: values.collect::<Result<_, _>>()?, replaces_all };
    session.configure(group, changes, validate_only).await.map_err(config_error)
}

fn config_error(error: ApiError) -> KafkaError {
    match error.code {
        ErrorCode::Unavailable | ErrorCode::Elsewhere => (REQUEST_TIMED_OUT, error.message),
        _ => error_with_message(error),
    }
}
