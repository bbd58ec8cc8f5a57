"""Starts and supervises the processes beside a node: the HTTP gateway, and the one behind the PostgreSQL port."""
