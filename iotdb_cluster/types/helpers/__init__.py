"""Small helpers for general use."""
