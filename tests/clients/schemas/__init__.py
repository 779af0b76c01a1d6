"""Scenarios of the schema registry, with real serializers."""
