"""The background jobs that work on the files of a store: flushes, compactions, snapshots, moves and checks."""
