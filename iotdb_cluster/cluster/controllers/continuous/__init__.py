"""Schedules continuous queries, and describes them (docs/internals/retention.md)."""
