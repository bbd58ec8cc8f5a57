"""The client side of cluster administration: status, health checks, node and replica changes, and replica reads."""
