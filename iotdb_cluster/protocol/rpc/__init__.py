"""Calls over connections, for callers and for listeners."""
