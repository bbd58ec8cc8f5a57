"""What the meta log knows of continuous queries (docs/internals/retention.md)."""
