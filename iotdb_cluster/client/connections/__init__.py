"""Reaches a cluster: addresses, secrets, logins, failover, and the errors of its responses."""
