//! The scenarios of `tests/clients/schemas`.

scenarios! { schemas
    "needs namespaces": api, limits, commands, serializers, required, adoption, adoption_restored,
        mirrored, restored, rollbacks, archives, emptied, deleted, retired, two_restores, other_source,
        full_disk, stale_node, kills, avro_pairs, protobuf_values;
    "needs namespaces and Node": javascript, secure;
    "soak: needs namespaces": many_kills, many_avro_pairs;
}
