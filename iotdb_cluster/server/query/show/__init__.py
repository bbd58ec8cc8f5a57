"""Answers SHOW, COUNT and `fetchMetadata`."""
