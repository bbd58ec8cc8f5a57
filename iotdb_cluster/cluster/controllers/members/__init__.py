"""The controllers that decide which nodes and replicas belong to the cluster (docs/internals/life-cycle.md)."""
