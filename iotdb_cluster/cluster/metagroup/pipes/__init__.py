"""What the meta log knows of pipes (docs/internals/pipes.md)."""
