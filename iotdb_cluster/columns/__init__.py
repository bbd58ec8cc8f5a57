"""Values, columns and blocks as arrays, and filters on them."""
