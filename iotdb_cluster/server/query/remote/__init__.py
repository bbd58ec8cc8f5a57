"""The calls of a query to other nodes, and their binary encodings. Nodes of older releases read them, too."""
