"""Reads and writes the configuration of a node."""
