//! Configuration from four sources, with one table of all keys.
//!
//! A setting comes from the defaults, a file, the environment (`PYRALOG_<SECTION>_<KEY>`) or a
//! flag. Later sources override earlier ones. Each value records its origin, which `config check`
//! shows. The table in [`key`] defines all keys. The file parser, the environment, the
//! documentation and `config check` use it.

mod error;
mod file;
mod kafka_listener;
mod key;
mod layers;
mod machine;
mod setting_rows;
mod settings;
mod value;

pub use error::{ConfigError, ErrorLocation};
pub use kafka_listener::KafkaListener;
pub use key::{ConfigKey, ConfigSection, KEYS, ValueKind};
pub use layers::{ConfigLayers, MergedConfig, Setting, SettingOrigin, process_environment};
pub use machine::MachineShares;
pub use setting_rows::ConfigSettingRow;
pub use settings::{NodeSettings, PyramidSettings};
pub use value::ConfigValue;
