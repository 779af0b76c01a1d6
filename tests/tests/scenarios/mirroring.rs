//! The scenarios of `tests/clients/mirroring`.

scenarios! { mirroring
    "needs namespaces": codecs, moving_group, secure_source, dev_mirror;
    "soak: needs namespaces": kills, many_kills;
}
