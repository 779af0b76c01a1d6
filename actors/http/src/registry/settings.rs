//! The routes for levels of compatibility and for modes, with or without a subject, and for the owner of the log.

use super::exchange::{Answer, Refusal, RegistryRequest, has_content};
use pyralog_schemas::{CompatibilityLevel, RegistryCode, RegistryError, RegistryMode};
use serde_json::{Map, Value, json};

type Answered = Result<Answer, Refusal>;

/// `GET /registry/config`.
pub async fn level(request: RegistryRequest) -> Answered {
    let (own, applied) = request.session.level(request.any_subject()).await?;
    check_is_set(&request, own.is_some(), RegistryCode::LevelNotSet, "compatibility")?;
    Answer::of(&json!({"compatibilityLevel": applied}))
}

/// `PUT /registry/config`. Schemas are always compared in their normal form, so `normalize` changes nothing.
pub async fn set_level(request: RegistryRequest) -> Answered {
    let settings: Result<Map<String, Value>, _> = request.body();
    if let (Ok(settings), Some(subject)) = (&settings, request.any_subject())
        && let Some(level) = settings.get("compatibility").and_then(|it| it.as_str()?.parse().ok())
        && settings.len() == 1
        && request.session.is_level_of_writer(subject, level).await?
    {
        return Answer::of(settings);
    }
    request.session.check_may_configure(request.any_subject())?;
    let settings = settings?;
    let is_refused = |(key, value): &(&String, &Value)| {
        !["compatibility", "compatibilityLevel", "normalize"].contains(&key.as_str())
            && has_content(value)
    };
    if let Some((key, _)) = settings.iter().find(is_refused) {
        return Err(RegistryCode::NotPermitted
            .error(format!("Pyralog's registry has no setting {key:.100?}"))
            .into());
    }
    let level =
        ["compatibility", "compatibilityLevel"].iter().find_map(|key| settings.get(*key)?.as_str());
    if level.is_none() && settings.contains_key("normalize") {
        return Answer::of(&settings);
    }
    let level: CompatibilityLevel = level.unwrap_or_default().parse()?;
    request.session.set_level(request.any_subject().map(str::to_owned), Some(level)).await?;
    Answer::of(&json!({"compatibility": level}))
}

/// `DELETE /registry/config`.
pub async fn delete_level(request: RegistryRequest) -> Answered {
    Answer::of(
        &json!({"compatibilityLevel": request.session.set_level(request.any_subject().map(str::to_owned), None).await?}),
    )
}

/// `GET /registry/mode`.
pub async fn mode(request: RegistryRequest) -> Answered {
    let (own, applied) = request.session.mode(request.any_subject()).await?;
    check_is_set(&request, own.is_some(), RegistryCode::ModeNotSet, "mode")?;
    Answer::of(&json!({"mode": applied}))
}

/// `PUT /registry/mode`.
pub async fn set_mode(request: RegistryRequest) -> Answered {
    request.session.check_may_configure(request.any_subject())?;
    let mode: RegistryMode =
        request.body::<Value>()?["mode"].as_str().unwrap_or_default().parse()?;
    request
        .session
        .set_mode(request.any_subject().map(str::to_owned), Some(mode), request.flag("force"))
        .await?;
    Answer::of(&json!({"mode": mode}))
}

/// `DELETE /registry/mode`.
pub async fn delete_mode(request: RegistryRequest) -> Answered {
    Answer::of(
        &json!({"mode": request.session.set_mode(request.any_subject().map(str::to_owned), None, false).await?}),
    )
}

fn check_is_set(
    request: &RegistryRequest,
    is_set: bool,
    code: RegistryCode,
    what: &str,
) -> Result<(), RegistryError> {
    let unset = request.any_subject().filter(|_| !is_set && !request.flag("defaultToGlobal"));
    unset.map_or(Ok(()), |subject| {
        Err(code
            .error(format!("Subject '{subject}' does not have subject-level {what} configured")))
    })
}

/// `POST /registry/adopt`.
pub async fn adopt(request: RegistryRequest) -> Answered {
    Answer::of(&json!({"subjects": request.session.adopt().await?}))
}

/// `POST /registry/release`.
pub async fn release(request: RegistryRequest) -> Answered {
    request.session.release().await?;
    Answer::of(&Map::new())
}
