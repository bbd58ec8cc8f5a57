"""Flushes, restarts and a full disk."""
