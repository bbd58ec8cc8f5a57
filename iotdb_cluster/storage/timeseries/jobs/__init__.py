"""Work on files beside the log: flushes, compactions, snapshots, moves and checks."""
