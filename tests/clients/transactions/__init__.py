"""Transactions with real clients and real processes."""
