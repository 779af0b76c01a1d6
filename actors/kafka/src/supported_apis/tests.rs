//! Compares the table with the codec.

use super::*;

#[test]
fn the_codec_agrees_with_the_table() {
    for api in SUPPORTED_APIS {
        let codec = api.key.valid_versions();
        assert!(codec.min <= api.min_version && api.max_version <= codec.max, "{:?}", api.key);
        for version in api.min_version..=api.max_version {
            let flexible = api.key.request_header_version(version) == 2;
            assert_eq!(flexible, api.is_flexible(version), "{:?} {version}", api.key);
        }
    }
    assert!(SUPPORTED_APIS.is_sorted_by_key(|api| api.key as i16));
}
