"""Spread databases."""
