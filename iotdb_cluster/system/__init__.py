"""Small helpers for the operating system and the interpreter. They know nothing of the database."""
