"""Standard SQL on a PostgreSQL port, served by a separate process that reads data through an ordinary client."""
