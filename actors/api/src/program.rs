//! The documents of `/v1/programs`.

use super::ErrorBody;
use crate::ProgramStatus;
use pyralog_batuta::{ProgramSource, SourceDiagnostic};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// `PUT /v1/programs/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeployProgramRequest {
    /// The main file, and then the files that it requires.
    pub sources: Vec<ProgramSource>,
}

/// The response to a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployProgramResponse {
    /// The commands that give the triggers of the program the rights that they lack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_grants: Vec<String>,
    /// False if the sources are those of the present version.
    pub new_version: bool,
    /// Forms that probably do not do what their author wants.
    #[serde(default)]
    pub warnings: Vec<SourceDiagnostic>,
    /// The program.
    #[serde(flatten)]
    pub program: ProgramStatus,
}

/// The response to a rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackProgramResponse {
    /// One for each durable actor whose instances may keep running a later version.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The program.
    #[serde(flatten)]
    pub program: ProgramStatus,
}

/// The response to a deployment that does not compile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvalidProgramResponse {
    /// As in every error response.
    pub error: ErrorBody,
    /// The mistakes, with their places.
    pub diagnostics: Vec<SourceDiagnostic>,
}

/// `GET /v1/programs`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramList {
    /// By name.
    pub programs: Vec<ProgramStatus>,
}

/// `POST /v1/programs/{name}/rollback`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RollbackProgramRequest {
    /// Without it, the version that ran before the present one.
    #[serde(default)]
    pub version: Option<u64>,
}

/// The response to `DELETE /v1/programs/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedProgram {
    /// Its name.
    pub deleted: String,
}

/// `POST /v1/programs/{name}/call/{function}`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CallFunctionRequest {
    /// The arguments. They stay text, so that large integers keep their digits.
    #[serde(default)]
    pub args: Vec<Box<RawValue>>,
}

/// The first line of the response to `POST /v1/prompts`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenedPrompt {
    /// The name for `POST /v1/prompts/{name}`, which takes a [`DeployProgramRequest`].
    pub prompt: String,
}
