"""Rewrites expressions that DuckDB lacks, or that mean something else there than in PostgreSQL."""
