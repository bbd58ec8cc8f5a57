"""The kind of data page in all Parquet files that this project writes."""

DATA_PAGE_VERSION = "1.0"
"""Arrow's default depends on its release. Stored files must not, and some readers of exports know only this version."""
