"""Fits the process to its machine: the interpreter, the allocators, logging, addresses and systemd."""
