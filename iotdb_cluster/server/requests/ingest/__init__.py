"""Turns the rows of clients into blocks, and brings blocks to their data groups."""
