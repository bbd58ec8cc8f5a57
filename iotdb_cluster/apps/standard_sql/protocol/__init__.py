"""PostgreSQL's protocol 3.0, for clients that only read."""
