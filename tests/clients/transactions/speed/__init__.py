"""The cost of transactions with three replicas."""
