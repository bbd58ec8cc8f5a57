"""Reads the directories of stopped nodes, also damaged ones (docs/internals/storage.md, "The rescue")."""
