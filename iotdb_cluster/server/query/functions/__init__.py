"""Values and what is computed from them: types, expressions, scalar and aggregate functions, windows."""
