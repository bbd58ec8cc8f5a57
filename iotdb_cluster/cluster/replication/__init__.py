"""How a node runs its Raft groups."""
