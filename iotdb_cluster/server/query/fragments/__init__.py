"""Serves the queries of other nodes from the data groups of this node."""
