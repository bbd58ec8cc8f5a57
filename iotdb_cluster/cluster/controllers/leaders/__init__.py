"""The controllers that decide which node should lead a group (docs/internals/consensus.md)."""
