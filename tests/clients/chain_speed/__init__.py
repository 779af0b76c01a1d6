"""Measurements of a chain of three copies. `tests/speed/chain` runs them."""
