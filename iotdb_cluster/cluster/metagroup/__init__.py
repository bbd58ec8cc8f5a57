"""The meta group: the nodes, databases, slots and accounts of the cluster."""
