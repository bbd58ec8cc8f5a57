"""Reads points from files and memory together."""
