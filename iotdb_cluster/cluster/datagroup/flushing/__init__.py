"""When a replica flushes and merges its files, and how it keeps room for that (docs/internals/storage.md)."""
