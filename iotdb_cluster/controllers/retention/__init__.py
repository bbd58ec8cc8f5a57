"""The controllers that expire points and run continuous queries (docs/internals/design.md)."""
