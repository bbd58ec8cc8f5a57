"""Both sides of the calls between nodes."""
