"""The time of day that the cluster trusts, although single clocks may be wrong (docs/internals/retention.md)."""
