"""Controllers that give a node its groups: at the bootstrap, when it joins, or from its data directory."""
