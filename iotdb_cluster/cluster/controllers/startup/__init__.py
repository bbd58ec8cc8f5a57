"""How a node comes to have its groups: at the bootstrap, by joining, or from its directory."""
