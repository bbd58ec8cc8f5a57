"""The calls of a query to other nodes, and their bytes. Nodes of older releases read them, too."""
