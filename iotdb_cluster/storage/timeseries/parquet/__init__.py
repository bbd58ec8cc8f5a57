"""Flushed data files, and the manifest that lists them."""
