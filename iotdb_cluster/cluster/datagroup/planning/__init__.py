"""How the leader of a data group turns requested changes into log entries (docs/internals/writes.md)."""
