"""Scenarios of the consumer protocol (KIP-848) with real clients."""
