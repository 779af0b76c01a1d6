//! The scenarios of `tests/clients/schemas`.

scenarios! { schemas
    "needs namespaces": api, serializers, avro_pairs, protobuf_values;
    "needs namespaces and Node": javascript, secure;
    "soak: needs namespaces": kills, many_kills, many_avro_pairs;
}
