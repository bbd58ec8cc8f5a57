"""One node put together: its parts, threads, ports and connections to other nodes."""
