"""The measurements of `tests/speed/tiering`."""
