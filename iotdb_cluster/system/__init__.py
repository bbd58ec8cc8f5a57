"""Small helpers for the operating system and the interpreter. They know nothing of the database.

Of this project, they may import only `errors` and `version`.
"""
