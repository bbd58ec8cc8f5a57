"""The connections of a node to the other nodes."""
