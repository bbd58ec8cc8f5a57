"""The calls of a query to other nodes, and their binary encodings. Nodes of the last release read them, too."""
