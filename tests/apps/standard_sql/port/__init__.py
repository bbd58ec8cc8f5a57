"""Tests of the PostgreSQL port: its protocol, its catalog, its limits and its HTTP route."""
