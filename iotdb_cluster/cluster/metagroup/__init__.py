"""The meta group: the Raft group of all nodes, whose state has the cluster's nodes, databases, slots and accounts."""
