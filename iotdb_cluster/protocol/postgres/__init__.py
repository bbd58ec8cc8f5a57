"""PostgreSQL's protocol, as far as both the process for standard SQL and its own clients need it."""
