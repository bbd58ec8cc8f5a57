"""The limits on the memory and CPU time that the requests of a node share (docs/internals/overload.md)."""
