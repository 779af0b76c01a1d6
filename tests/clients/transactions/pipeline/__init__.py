"""A consume-transform-produce loop under faults."""
