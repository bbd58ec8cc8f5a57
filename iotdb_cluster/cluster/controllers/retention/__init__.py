"""The controllers that expire points and run continuous queries (docs/internals/retention.md)."""
