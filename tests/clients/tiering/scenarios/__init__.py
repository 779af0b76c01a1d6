"""The scenarios of buckets."""
