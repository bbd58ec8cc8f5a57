"""The recursive descent parser for both dialects. Each module parses one family of statements or clauses."""
