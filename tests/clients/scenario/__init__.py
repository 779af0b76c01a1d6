"""Starts real nodes for all scenarios and measurements, and runs each scenario in namespaces of its own."""
