"""Measures what extreme requests cost a node on a machine with 2 GB."""
