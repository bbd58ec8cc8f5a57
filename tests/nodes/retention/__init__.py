"""Times to live and continuous queries."""
