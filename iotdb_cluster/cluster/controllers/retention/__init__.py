"""The controllers that expire points, and the loop that also runs continuous queries (docs/internals/retention.md)."""
