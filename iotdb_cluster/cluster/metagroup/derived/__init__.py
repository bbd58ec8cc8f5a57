"""What the meta log knows of derived data: continuous queries, pipes, and their losses."""
