"""The controllers that move slots between data groups (docs/internals/moves.md)."""
