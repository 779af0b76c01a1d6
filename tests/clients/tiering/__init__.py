"""Tests and measurements of backups and tiered storage. `__main__.py` says how to run them."""
