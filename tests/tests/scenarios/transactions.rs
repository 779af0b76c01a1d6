//! The scenarios of `tests/clients/transactions`.

scenarios! { transactions
    "needs namespaces": checker, readers;
    "soak: needs namespaces": bank, bank_without_obelisk, pipeline;
    "soak: needs namespaces and MinIO": restored_shop_minio;
}
