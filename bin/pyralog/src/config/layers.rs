//! Combines the configuration sources: defaults, file, environment and flags.

use super::machine::{BUDGET_KEYS, MachineSize};
use super::value::{ConfigValue, RawConfigValue};
use super::{ConfigError, ConfigKey, ConfigSection, ErrorLocation, KEYS, file};
use pyralog_directory::Roles;
use pyralog_text::text_file;
use std::fmt;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingOrigin {
    Default,
    /// A default that follows from the size of the machine.
    Machine,
    /// The defaults of `pyralog dev`.
    Dev,
    File(PathBuf, usize),
    Variable(String),
    Flag(String),
    /// The program that embeds the node.
    Program,
}

impl fmt::Display for SettingOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingOrigin::Default => f.write_str("default"),
            SettingOrigin::Machine => f.write_str("machine"),
            SettingOrigin::Dev => f.write_str("dev"),
            SettingOrigin::File(path, line) => write!(f, "{}:{line}", path.display()),
            SettingOrigin::Variable(name) => f.write_str(name),
            SettingOrigin::Flag(flag) => f.write_str(flag),
            SettingOrigin::Program => f.write_str("program"),
        }
    }
}

#[derive(Debug, Clone)]
pub struct Setting {
    pub key: &'static ConfigKey,
    /// The parsed value.
    pub value: ConfigValue,
    /// The value as it was given, such as `1GB`.
    pub raw_text: String,
    pub origin: SettingOrigin,
}

/// All settings in the order of [`KEYS`].
#[derive(Debug, Clone)]
pub struct MergedConfig {
    settings: Vec<Setting>,
}

/// The configuration sources. All of them are arguments, so that tests do not depend on the
/// process environment.
#[derive(Debug, Default)]
pub struct ConfigLayers {
    /// Use the defaults of `pyralog dev`.
    pub dev: bool,
    pub file: Option<PathBuf>,
    pub environment: Vec<(String, String)>,
    /// Key names and values from flags. They set keys of the section that names a node of `roles`.
    /// If that section lacks the key and the node is also an Obelisk, they set keys of
    /// `[obelisk]`.
    pub flags: Vec<(&'static str, String)>,
    /// Keys and values from a program that embeds the node. A key without a section is found like
    /// that of a flag.
    pub assignments: Vec<(String, String)>,
    /// Roles of the node.
    pub roles: Roles,
}

/// Defaults of `pyralog dev`. All other sources override them.
const DEV_DEFAULTS: &[(&str, &str)] = &[("auto_create_logs", "true")];

impl ConfigLayers {
    /// Reads all sources and combines them.
    pub fn read(&self) -> Result<MergedConfig, ConfigError> {
        let mut configuration = MergedConfig::defaults();
        if self.dev {
            for (name, text) in DEV_DEFAULTS {
                let key = ConfigKey::find(ConfigSection::Pyramid, name)
                    .expect("dev names keys of the table");
                configuration.put_text(key, text, SettingOrigin::Dev, ErrorLocation::Whole)?;
            }
        }
        if let Some(path) = &self.file {
            configuration.put_file(path)?;
        }
        for (name, text) in &self.environment {
            if let Some(key) = key_of_variable(name)? {
                let location = ErrorLocation::Variable(name.clone());
                configuration.put_text(
                    key,
                    text,
                    SettingOrigin::Variable(name.clone()),
                    location,
                )?;
            }
        }
        for (name, text) in &self.flags {
            let flag = format!("--{}", name.replace('_', "-"));
            let key = self.key_of_flag(name)?;
            configuration.put_text(
                key,
                text,
                SettingOrigin::Flag(flag.clone()),
                ErrorLocation::Flag(flag),
            )?;
        }
        for (name, text) in &self.assignments {
            let key = self.key_of_assignment(name)?;
            configuration.put_text(key, text, SettingOrigin::Program, ErrorLocation::Whole)?;
        }
        configuration.fit_to_machine()?;
        Ok(configuration)
    }

    fn key_of_assignment(&self, name: &str) -> Result<&'static ConfigKey, ConfigError> {
        let with_section = KEYS.iter().find(|key| key.path() == name);
        with_section.or_else(|| self.key_of_flag(name).ok()).ok_or_else(|| {
            let message = format!("'{name}' is not a configuration key of a node with these roles");
            let others = KEYS.iter().map(|key| key.name).filter(|known| *known != name);
            ConfigError::new(message, ErrorLocation::Whole).did_you_mean(name, others)
        })
    }

    /// Returns the key that a flag sets for a node with these roles.
    fn key_of_flag(&self, name: &str) -> Result<&'static ConfigKey, ConfigError> {
        let own = ConfigSection::of(self.roles);
        let also =
            (self.roles.obelisk && own == ConfigSection::Pyramid).then_some(ConfigSection::Obelisk);
        let found = [Some(own), also].into_iter().flatten().find_map(|s| ConfigKey::find(s, name));
        found.ok_or_else(|| {
            let flag = format!("--{}", name.replace('_', "-"));
            let role = if self.roles.obelisk { "an Obelisk" } else { "a Pyramid" };
            let message = format!("{flag} does not apply to {role}");
            let error = ConfigError::new(message, ErrorLocation::Flag(flag));
            match name {
                "link_addr" => {
                    error.help("the listen address of an Obelisk for other nodes is --listen-addr")
                }
                _ => error.help("omit it, or add the other role to --role"),
            }
        })
    }
}

impl MergedConfig {
    /// All settings in the order of the documentation.
    pub fn settings(&self) -> &[Setting] {
        &self.settings
    }

    /// Returns a setting. The key must exist.
    pub fn get(&self, section: ConfigSection, name: &str) -> &Setting {
        self.settings
            .iter()
            .find(|setting| setting.key.section == section && setting.key.name == name)
            .expect("every key of the table has a setting")
    }

    /// The configured size of the machine, or else the detected one.
    pub fn machine(&self) -> MachineSize {
        let value = |name| &self.get(ConfigSection::Pyramid, name).value;
        let mut machine = None;
        let mut detected = || *machine.get_or_insert_with(MachineSize::detect);
        MachineSize {
            cores: match value("cores") {
                ConfigValue::Count(cores) => *cores as usize,
                _ => detected().cores,
            },
            memory_bytes: match value("memory") {
                ConfigValue::Bytes(bytes) => *bytes,
                _ => detected().memory_bytes,
            },
        }
    }

    /// Sets the size of the machine, and raises the budgets that no source has set.
    fn fit_to_machine(&mut self) -> Result<(), ConfigError> {
        let machine = self.machine();
        let mebibytes = |bytes: u64| format!("{}MiB", bytes >> 20);
        let mut derived = vec![
            ("cores", machine.cores.min(1_024).to_string()),
            ("memory", mebibytes(machine.memory_bytes)),
        ];
        derived.retain(|(name, _)| self.get(ConfigSection::Pyramid, name).raw_text.is_empty());
        let factor = machine.shares().budget_factor;
        for name in BUDGET_KEYS.into_iter().filter(|_| factor > 1) {
            if let Setting {
                value: ConfigValue::Bytes(bytes),
                origin: SettingOrigin::Default,
                ..
            } = self.get(ConfigSection::Pyramid, name)
            {
                derived.push((name, mebibytes(bytes * factor)));
            }
        }
        for (name, text) in derived {
            let key = self.get(ConfigSection::Pyramid, name).key;
            self.put_text(key, &text, SettingOrigin::Machine, ErrorLocation::Whole)?;
        }
        Ok(())
    }

    fn defaults() -> MergedConfig {
        let setting = |key: &'static ConfigKey| Setting {
            key,
            value: ConfigValue::parse(key.kind, &RawConfigValue::Text(key.default.to_owned()))
                .expect("defaults are good values"),
            raw_text: key.default.to_owned(),
            origin: SettingOrigin::Default,
        };
        MergedConfig { settings: KEYS.iter().map(setting).collect() }
    }

    fn put(
        &mut self,
        key: &'static ConfigKey,
        value: ConfigValue,
        raw_text: String,
        origin: SettingOrigin,
    ) {
        let at = KEYS
            .iter()
            .position(|known| std::ptr::eq(known, key))
            .expect("keys come from the table");
        self.settings[at] = Setting { key, value, raw_text, origin };
    }

    fn put_text(
        &mut self,
        key: &'static ConfigKey,
        text: &str,
        origin: SettingOrigin,
        location: ErrorLocation,
    ) -> Result<(), ConfigError> {
        if text.trim().is_empty() && key.needs_value() {
            let expected = format!("{} is empty; expected {}", key.name, key.kind.expects());
            // Docker Compose passes unset variables as empty ones.
            if let ErrorLocation::Variable(name) = &location {
                tracing::warn!("ignoring {name}: {expected}");
                return Ok(());
            }
            return Err(ConfigError::new(expected, location));
        }
        let value = ConfigValue::parse(key.kind, &RawConfigValue::Text(text.to_owned())).map_err(
            |reason| {
                ConfigError::new(
                    format!("invalid value '{text}' of '{}': {reason}", key.name),
                    location,
                )
            },
        )?;
        self.put(key, value, text.to_owned(), origin);
        Ok(())
    }

    fn put_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let source = text_file::read_text(path).map_err(|error| {
            ConfigError::new(
                format!("cannot read {}: {error}", path.display()),
                ErrorLocation::Flag("--config".into()),
            )
        })?;
        for entry in file::parse(path, &source)? {
            self.put(
                entry.key,
                entry.value,
                entry.raw_text,
                SettingOrigin::File(path.to_owned(), entry.line),
            );
        }
        Ok(())
    }
}

/// The environment of this process, without variables that are not UTF-8.
pub fn process_environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Returns the key that an environment variable sets. Returns `None` for unrelated variables.
fn key_of_variable(name: &str) -> Result<Option<&'static ConfigKey>, ConfigError> {
    if !ConfigSection::ALL
        .iter()
        .any(|section| name.starts_with(&format!("PYRALOG_{section}_").to_uppercase()))
    {
        return Ok(None);
    }
    match KEYS.iter().find(|key| key.variable() == name) {
        Some(key) => Ok(Some(key)),
        None => {
            let known: Vec<String> = KEYS.iter().map(ConfigKey::variable).collect();
            Err(ConfigError::new(
                format!("{name} does not match any configuration key"),
                ErrorLocation::Variable(name.to_owned()),
            )
            .did_you_mean(name, known.iter().map(String::as_str)))
        }
    }
}

#[cfg(test)]
#[path = "layers/tests.rs"]
mod tests;
