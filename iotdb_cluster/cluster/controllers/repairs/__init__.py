"""The controllers that find and repair damaged files, and compare replicas (docs/internals/storage.md)."""
