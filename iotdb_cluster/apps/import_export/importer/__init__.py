"""Finds the layout of a file, and writes its rows to a cluster."""
