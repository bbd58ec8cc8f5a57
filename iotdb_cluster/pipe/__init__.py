"""The sender of a pipe: a client of two clusters that copies a database (docs/internals/pipes.md)."""
