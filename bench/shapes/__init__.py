"""Shapes of data other than those of a usual plant, and what measures the memory that they take."""
