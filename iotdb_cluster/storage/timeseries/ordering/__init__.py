"""Writes old spans of time once more, ordered by series (docs/internals/storage.md, "Tiles")."""
