"""Transfers between accounts under faults, and their checker."""
