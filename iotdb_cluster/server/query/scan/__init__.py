"""Finds series and reads their rows, on this node or on others."""
