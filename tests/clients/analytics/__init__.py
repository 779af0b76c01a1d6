"""Scenarios of SQL with real clients: the PostgreSQL protocol, column files, Avro and Iceberg."""
