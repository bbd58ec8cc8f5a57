"""Backups, restores, and the copy for analysts. They run in the process of a command, not in a node."""
