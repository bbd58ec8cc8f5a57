"""Describes pipes. Their sender is a program of its own, so a node has nothing to schedule for them."""
