"""Runs scenarios with real processes, each in namespaces of its own."""
