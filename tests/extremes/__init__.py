"""Legal requests that are extreme in one dimension."""
