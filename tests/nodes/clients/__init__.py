"""The client ports: protocols, sessions and bad input."""
