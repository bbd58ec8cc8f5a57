"""Stores the Raft log of all groups, the node's identity and the meta snapshot, and opens and syncs files."""
