"""Scenarios of share groups."""
