"""Points and deletions that are not yet in a file."""
