"""Work on files beside the log: seals, compactions, snapshots, moves and checks."""
