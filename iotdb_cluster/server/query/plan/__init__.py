"""Binds a SELECT to series, and plans its operators."""
