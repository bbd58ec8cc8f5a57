"""Copies data files between nodes, for snapshots, repairs, moves and backups."""
