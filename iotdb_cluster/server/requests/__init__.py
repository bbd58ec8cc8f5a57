"""Executes the requests of clients and operators."""
