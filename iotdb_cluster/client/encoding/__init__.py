"""Converts between Python values and the bytes, literals and timestamps of the client port."""
