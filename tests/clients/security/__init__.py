"""Scenarios of TLS, logins and rules."""
