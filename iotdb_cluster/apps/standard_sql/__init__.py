"""Standard SQL on a PostgreSQL port. It runs in a process of its own, and reads through an ordinary client."""
