"""The controllers that find damaged files and replace them (docs/internals/storage.md)."""
