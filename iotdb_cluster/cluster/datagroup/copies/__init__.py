"""How a replica gives its content to other nodes and gets theirs: snapshots, moves and comparisons."""
