//! Compares the table with the codec.

use super::*;

#[test]
fn the_codec_agrees_with_the_table() {
    for api in SUPPORTED_APIS {
        let codec = api.key.valid_versions();
        // The codec lacks the last version of these requests, and their handlers do not use it.
        let by_hand =
            [ApiKey::ShareFetch, ApiKey::ShareAcknowledge, ApiKey::DescribeShareGroupOffsets];
        let max = codec.max + i16::from(by_hand.contains(&api.key));
        assert!(codec.min <= api.min_version && api.max_version <= max, "{:?}", api.key);
        for version in api.min_version..=api.max_version {
            let flexible = api.key.request_header_version(version) == 2;
            assert_eq!(flexible, api.is_flexible(version), "{:?} {version}", api.key);
        }
    }
    assert!(SUPPORTED_APIS.is_sorted_by_key(|api| api.key as i16));
}
