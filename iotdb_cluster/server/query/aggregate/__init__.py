"""Computes aggregates: where the points are stored if possible, otherwise from rows."""
