"""Limits for a process that reads mutated inputs."""

import resource


def cap_memory(megabytes):
    """Let allocations fail beyond this size. Mapped files and reserved address space do not count."""
    resource.setrlimit(resource.RLIMIT_DATA, (megabytes << 20, megabytes << 20))
