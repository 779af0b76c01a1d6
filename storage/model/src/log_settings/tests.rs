//! Tests of settings as text and in their stored format.

use super::*;

fn defaults() -> LogSettings {
    LogSettings { segment_bytes: 70_000, ..LogSettings::default() }
}

fn kept(settings: &LogSettings) -> Vec<u8> {
    postcard::to_vec(settings).unwrap()
}

/// Sets a value as a cluster of feature level 1 stores it.
fn set_at_first_level(settings: &mut LogSettings, key: &str, value: &str) {
    settings.set(key, value).unwrap();
    *settings = settings.clone().with_first_level_entries();
}

fn with(given: &[(&str, &str)]) -> LogSettings {
    let mut settings = LogSettings::default();
    given.iter().for_each(|(key, value)| settings.set(key, value).unwrap());
    settings
}

#[test]
fn every_row_can_be_set_to_its_own_value() {
    let mut settings = LogSettings::default();
    for row in settings.clone().rows() {
        settings.set(&row.key, &row.value).unwrap();
    }
    // The row of the minimum has the value that applies without a setting.
    assert_eq!(settings.given.len(), settings.rows().len());
    settings.given.clear();
    assert_eq!(settings, LogSettings { min_in_sync_replicas: 2, ..LogSettings::default() });
}

#[test]
fn reset_changes_only_the_given_key() {
    let mut settings = LogSettings { segment_bytes: 1, scarab_ids: false, ..defaults() };
    settings.set("retention.ms", "5").unwrap();
    settings.reset("segment.bytes", &defaults()).unwrap();
    settings.reset("retention.ms", &defaults()).unwrap();
    assert_eq!(settings, LogSettings { scarab_ids: false, ..defaults() });
    let unknown = settings.reset("segment.byte", &defaults()).unwrap_err();
    assert!(matches!(unknown, SettingError::UnknownKey { .. }));
}

#[test]
fn durability_is_fixed_and_logs_in_memory_are_not_compacted() {
    let mut settings = LogSettings::default();
    for durability in ["page-cache", "memory"] {
        settings.set("pyralog.durability", durability).unwrap();
        assert_eq!(settings.durability.to_string(), durability);
        settings.validate().unwrap();
        let changed = settings.validate_change(&defaults()).unwrap_err().to_string();
        assert!(changed.contains("'fsync'") && changed.contains(durability), "{changed}");
        settings.validate_change(&settings.clone()).unwrap();
    }
    for policy in ["compact", "compact,delete"] {
        settings.set("cleanup.policy", policy).unwrap();
        let refused = settings.validate().unwrap_err();
        assert_eq!(refused, SettingError::CompactionInMemory { policy: policy.to_owned() });
        assert_eq!(settings.validate_change(&settings.clone()), Err(refused));
    }
    settings.set("pyralog.durability", "page-cache").unwrap();
    settings.validate().unwrap();
    let strange = settings.set("pyralog.durability", "hope").unwrap_err().to_string();
    assert!(strange.contains("'page-cache'"), "{strange}");
}

#[test]
fn settings_without_flags_keep_their_original_encoding() {
    let mut settings = LogSettings {
        segment_bytes: 65_536,
        max_message_bytes: 1_024,
        durability: Durability::Memory,
        ..LogSettings::default()
    };
    assert_eq!(kept(&settings), [0x80, 0x80, 0x04, 0x80, 0x08, 2]);
    set_at_first_level(&mut settings, "scarab.ids", "false");
    let bytes = kept(&settings);
    assert_eq!(bytes, [0x80, 0x80, 0x04, 0x80, 0x08, 0x12]);
    assert_eq!(postcard::from_bytes::<LogSettings>(&bytes).unwrap(), settings);
    set_at_first_level(&mut settings, "pyralog.keys", "false");
    let bytes = kept(&settings);
    assert_eq!(bytes, [0x80, 0x80, 0x04, 0x80, 0x08, 0x52]);
    assert_eq!(postcard::from_bytes::<LogSettings>(&bytes).unwrap(), settings);
    for unknown in [3, 0x83, 0x43] {
        let bytes = [1, 1, unknown, 1];
        assert!(postcard::from_bytes::<LogSettings>(&bytes).is_err(), "{unknown}");
    }
}

#[test]
fn the_copies_that_must_be_in_sync_are_stored_beside_the_flags() {
    let mut settings =
        LogSettings { segment_bytes: 1, max_message_bytes: 2, key_index: false, ..defaults() };
    assert_eq!(kept(&settings)[2..], [0x40]);
    for (replicas, sum) in
        [("1", &[0xc0, 0x80, 0x01][..]), ("2", &[0xc0, 0x04]), ("32", &[0xc0, 0x7c])]
    {
        set_at_first_level(&mut settings, "min.insync.replicas", replicas);
        let bytes = kept(&settings);
        assert_eq!(bytes[2..], *sum, "{replicas}");
        assert_eq!(postcard::from_bytes::<LogSettings>(&bytes).unwrap(), settings);
        let row = settings.rows().into_iter().find(|row| row.key == MIN_IN_SYNC_REPLICAS);
        assert_eq!(row.unwrap().value, replicas);
    }
    for invalid in ["0", "33", "-1", "all"] {
        assert!(settings.set("min.insync.replicas", invalid).is_err(), "{invalid}");
    }
}

#[test]
fn without_a_setting_two_of_three_replicas_must_be_in_sync() {
    for (configured, expect) in
        [(0, [1, 1, 2, 2]), (1, [1, 1, 1, 1]), (2, [1, 2, 2, 2]), (3, [1, 2, 3, 3])]
    {
        let mut settings = LogSettings { min_in_sync_replicas: configured, ..defaults() };
        assert_eq!([1, 2, 3, 5].map(|replicas| settings.min_in_sync(replicas)), expect);
        settings.reset(MIN_IN_SYNC_REPLICAS, &defaults()).unwrap();
        assert_eq!(settings, defaults());
    }
}

#[test]
fn only_cleanup_settings_that_are_not_default_are_stored() {
    let mut settings = LogSettings { segment_bytes: 1, max_message_bytes: 2, ..defaults() };
    for (key, value) in [
        ("cleanup.policy", "delete, compact"),
        ("retention.ms", "0"),
        ("retention.bytes", "300"),
        ("segment.ms", "604800000"),
        ("min.cleanable.dirty.ratio", "0.25"),
    ] {
        set_at_first_level(&mut settings, key, value);
    }
    let bytes = kept(&settings);
    assert_eq!(bytes, [1, 2, 0x20, 4, 1, 2, 2, 0, 3, 0xac, 2, 8, 0x90, 0xa1, 0x0f]);
    assert_eq!(postcard::from_bytes::<LogSettings>(&bytes).unwrap(), settings);
    // An invalid policy, an unknown number, a default value, a duplicate, a wrong order, a
    // ratio above 1, and an empty list.
    for list in [
        &[1_u8, 1, 4][..],
        &[1, 9, 1],
        &[1, 1, 0],
        &[2, 2, 5, 2, 5],
        &[2, 3, 5, 2, 5],
        &[1, 8, 0xc1, 0x84, 0x3d],
        &[0],
    ] {
        let bytes = [&[1, 2, 0x20], list].concat();
        assert!(postcard::from_bytes::<LogSettings>(&bytes).is_err(), "{list:?}");
    }
}

#[test]
fn values_are_parsed_as_kafka_does() {
    let mut settings = LogSettings::default();
    for (key, good, shown) in [
        ("cleanup.policy", "compact", "compact"),
        ("cleanup.policy", "delete,compact", "compact,delete"),
        ("retention.ms", "-1", "-1"),
        ("retention.bytes", "1000", "1000"),
        ("max.compaction.lag.ms", "9223372036854775807", "9223372036854775807"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("min.cleanable.dirty.ratio", "0.050", "0.05"),
        ("min.cleanable.dirty.ratio", "1e-2", "0.01"),
        ("min.cleanable.dirty.ratio", "0.3333333333", "0.333333"),
        ("cleanup.policy", "", ""),
        ("retention.bytes", "-2", "-1"),
        ("retention.ms", " 5 ", "5"),
        ("pyralog.keys", "FALSE", "false"),
        ("max.message.bytes", "104857600", "104857600"),
    ] {
        settings.set(key, good).unwrap();
        let rows = settings.rows();
        assert_eq!(rows.iter().find(|row| row.key == key).unwrap().value, shown);
    }
    for (key, bad) in [
        ("cleanup.policy", "compact,keep"),
        ("retention.ms", "-2"),
        ("retention.ms", "9223372036854775808"),
        ("segment.ms", "0"),
        ("delete.retention.ms", "1.5"),
        ("min.cleanable.dirty.ratio", "1.000001"),
        ("min.cleanable.dirty.ratio", "-0.1"),
        ("min.cleanable.dirty.ratio", "."),
        ("min.cleanable.dirty.ratio", "NaN"),
        ("max.message.bytes", "2147483648"),
    ] {
        let refused = settings.set(key, bad);
        assert!(matches!(refused, Err(SettingError::InvalidValue { .. })), "{key} = {bad}");
    }
}

#[test]
fn unknown_keys_and_invalid_values_are_rejected() {
    let mut settings = LogSettings::default();
    assert!(matches!(settings.set("segmnt.bytes", "1"), Err(SettingError::UnknownKey { .. })));
    assert!(settings.set("segment.bytes", "1").is_err());
    settings.set("segment.bytes", "65536").unwrap();
    assert_eq!(settings.segment_bytes, 65_536);
}

#[test]
fn ignored_settings_are_validated_stored_and_returned() {
    let mut settings = defaults();
    for (key, value) in [
        ("compression.type", "zstd"),
        ("file.delete.delay.ms", "60000"),
        ("flush.messages", "9223372036854775807"),
        ("message.timestamp.difference.max.ms", "9223372036854775807"),
        ("unclean.leader.election.enable", "false"),
    ] {
        settings.set(key, value).unwrap();
        let rows = settings.rows();
        assert_eq!(rows.iter().find(|row| row.key == key).unwrap().value, value);
    }
    let bytes = kept(&settings);
    assert_eq!(postcard::from_bytes::<LogSettings>(&bytes).unwrap(), settings);
    for (key, bad, told) in [
        ("compression.type", "rar", "'zstd'"),
        ("flush.ms", "soon", "a whole number"),
        ("preallocate", "1", "'true' or 'false'"),
        ("message.timestamp.before.max.ms", "-1", "milliseconds"),
        ("remote.storage.enable", "yes", "'true' or 'false'"),
    ] {
        let refused = settings.set(key, bad).unwrap_err().to_string();
        assert!(refused.contains(told), "{refused}");
    }
    // A command that is too long to be read again would keep every node from starting.
    assert!(settings.set("flush.ms", &"0".repeat(1_001)).is_err());
    for key in settings.given.clone().into_keys() {
        settings.reset(&key, &defaults()).unwrap();
    }
    assert_eq!(settings, defaults());
    assert_eq!(kept(&settings), kept(&defaults()), "the encoding is the original one");
}

#[test]
fn given_settings_have_one_encoding() {
    // Flag 256 and a list: one known setting, none, an unknown one, an invalid value.
    let with = |settings: &[(&str, &str)]| {
        let mut bytes = vec![1, 2, 0x80, 0x02];
        bytes.extend(postcard::to_vec(settings).unwrap());
        postcard::from_bytes::<LogSettings>(&bytes)
    };
    assert_eq!(with(&[("flush.ms", "5")]).unwrap().given["flush.ms"], "5");
    for bad in [&[][..], &[("flush.us", "5")], &[("flush.ms", "x")]] {
        assert!(with(bad).is_err(), "{bad:?}");
    }
}

#[test]
fn timestamp_type_is_stored_in_a_flag() {
    let mut settings = defaults();
    set_at_first_level(&mut settings, "message.timestamp.type", "LogAppendTime");
    assert!(settings.log_append_time);
    let bytes = kept(&settings);
    assert_eq!(bytes[bytes.len() - 2..], [0x80, 0x01], "flag 128");
    assert_eq!(postcard::from_bytes::<LogSettings>(&bytes).unwrap(), settings);
    assert!(settings.set("message.timestamp.type", "logappendtime").is_err());
    set_at_first_level(&mut settings, "message.timestamp.type", "CreateTime");
    assert_eq!(settings, defaults());
}

#[test]
fn given_values_are_stored_as_they_were_written() {
    let given =
        [("cleanup.policy", "delete,compact"), ("preallocate", "True"), ("retention.ms", "-1")];
    let stored = postcard::from_bytes::<LogSettings>(&kept(&with(&given))).unwrap();
    assert_eq!(stored, with(&given));
    assert!(stored.given.iter().map(|(key, value)| (key.as_str(), value.as_str())).eq(given));
}

#[test]
fn the_first_level_stores_the_same_behaviour_or_names_what_it_lacks() {
    let harmless = with(&[
        ("retention.ms", "5"),
        ("preallocate", "True"),
        ("remote.log.copy.disable", "false"),
        ("message.timestamp.after.max.ms", "9223372036854775807"),
        ("leader.replication.throttled.replicas", &"0:1,".repeat(300)),
    ]);
    assert!(!harmless.fit_first_level() && harmless.later_feature().is_none());
    let stored = harmless.clone().with_first_level_entries();
    assert!(stored.fit_first_level());
    assert_eq!(stored.cleanup, harmless.cleanup);
    assert!(stored.given.keys().eq(["message.timestamp.after.max.ms", "preallocate"]));
    assert_eq!(stored.given["preallocate"], "true");
    for setting in [
        ("max.message.bytes", "16000001"),
        ("cleanup.policy", ""),
        ("message.timestamp.difference.max.ms", "1000"),
    ] {
        let settings = with(&[setting]);
        assert!(settings.later_feature().is_some() && !settings.fit_first_level(), "{setting:?}");
    }
}

#[test]
fn a_list_of_replicas_of_any_length_is_accepted() {
    let key = "follower.replication.throttled.replicas";
    assert_eq!(with(&[(key, &"0:1,".repeat(4_000))]).given[key].len(), 16_000);
    assert_eq!(with(&[(key, &"0:1,".repeat(4_001))]).given[key], "*");
}

#[test]
fn timestamps_are_limited_in_both_directions() {
    let accepted = |given: &[(&str, &str)]| {
        let limits = with(given).timestamp_limits();
        [i64::MIN, -1, 899, 900, 1_010, 1_011].map(|time| limits.check(time, 1_000).is_ok())
    };
    let before = ("message.timestamp.before.max.ms", "100");
    let after = ("message.timestamp.after.max.ms", "10");
    let both = ("message.timestamp.difference.max.ms", "100");
    assert_eq!(accepted(&[]), [true; 6]);
    assert_eq!(accepted(&[before, after]), [false, true, false, true, true, false]);
    assert_eq!(accepted(&[both, after]), accepted(&[before, after]));
    assert_eq!(accepted(&[after]), [true, true, true, true, true, false]);
    assert_eq!(accepted(&[both, after, ("message.timestamp.type", "LogAppendTime")]), [true; 6]);
}
