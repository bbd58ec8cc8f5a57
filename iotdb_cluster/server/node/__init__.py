"""Assembles one node: its parts, threads, ports and connections to other nodes."""
