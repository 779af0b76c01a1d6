//! The scenarios of `tests/clients/tiering`.

scenarios! { tiering
    "needs namespaces": store_s3, store_gcs, store_folder, wrong_key_gcs, missing_bucket,
        archived_object, private_ca, platform_options;
    "needs namespaces and Node": store_azure, wrong_key_azure, renewed_key;
    "soak: needs namespaces": flights_january, keys_model, memory;
    "soak: needs namespaces, and writes 600 MB": flights_year;
}
