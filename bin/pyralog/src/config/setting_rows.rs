//! Settings as rows for `config check`, and settings that have no effect.

use super::{ConfigKey, ConfigSection, MergedConfig, Setting, SettingOrigin};
use pyralog_directory::Roles;
use serde::Serialize;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ConfigSettingRow {
    /// `pyramid.listen_addr`.
    pub key: String,
    /// The value as it was given, or `null`.
    pub value: Option<String>,
    /// Origin of the value: `default`, `machine`, a file with line, a variable or a flag.
    pub origin: String,
    /// Always `null`, because all keys are supported. Scripts may still read the field.
    pub takes_effect_with: Option<&'static str>,
}

impl From<&Setting> for ConfigSettingRow {
    fn from(setting: &Setting) -> ConfigSettingRow {
        ConfigSettingRow {
            key: setting.key.path(),
            value: Some(setting.raw_text.clone()).filter(|text| !text.is_empty()),
            origin: setting.origin.to_string(),
            takes_effect_with: None,
        }
    }
}

impl MergedConfig {
    /// All keys in the order of the documentation.
    pub fn check_rows(&self) -> Vec<ConfigSettingRow> {
        self.settings().iter().map(ConfigSettingRow::from).collect()
    }

    /// Settings that were changed but have no effect on a node with these roles, with the reason.
    pub fn ignored_settings(&self, roles: Roles) -> Vec<(ConfigSettingRow, String)> {
        let sections =
            [(ConfigSection::Pyramid, roles.pyramid), (ConfigSection::Obelisk, roles.obelisk)];
        // A file may contain the sections of two nodes. Ignore the section of the other node.
        let ours = |section| sections.contains(&(section, true));
        self.settings()
            .iter()
            .filter(|setting| ours(setting.key.section))
            .filter(|setting| {
                !matches!(
                    setting.origin,
                    SettingOrigin::Default | SettingOrigin::Machine | SettingOrigin::Dev
                )
            })
            .filter_map(|setting| Some((setting.into(), ignored_reason(setting.key, roles)?)))
            .collect()
    }
}

fn ignored_reason(key: &ConfigKey, roles: Roles) -> Option<String> {
    let own = ConfigSection::of(roles);
    if key.section != own && key.name != "secure" {
        let name = if key.name == key.section.link_key() { own.link_key() } else { key.name };
        // Both sections have this key, but a process has only one value.
        if let Some(acting) = ConfigKey::find(own, name).filter(|_| !key.name.starts_with("raft_"))
        {
            return Some(format!("both roles share this process, which uses {}", acting.path()));
        }
    }
    None
}
