"""What the nodes of the edge and of the centre do for the sender of a pipe (docs/internals/pipes.md)."""
