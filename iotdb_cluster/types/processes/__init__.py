"""The names and messages that a node shares with its child processes, such as the gateway."""
