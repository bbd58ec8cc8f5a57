"""Nodes and clusters that run on this machine."""
