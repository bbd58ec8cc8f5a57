"""Backups, restores, and the Parquet copy that `publish` makes for analysts.

They run in the process of a command, not in a node.
"""
