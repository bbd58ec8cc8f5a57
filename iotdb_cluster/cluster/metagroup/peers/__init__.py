"""Decides which peers this node accepts, and remembers those that it has refused."""
