"""The one grammar, as a recursive descent parser. Each module parses one family of statements or clauses."""
