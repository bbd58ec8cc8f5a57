"""The requests of a session, by their subject."""
