"""Implements SHOW, COUNT and `fetchMetadata`."""
