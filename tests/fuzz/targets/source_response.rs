//! Responses of a mirror's source, without their length, and the batches in them.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    pyralog_mirror::read_any_response(bytes);
});
