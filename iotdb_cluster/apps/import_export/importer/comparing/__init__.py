"""Compares the points of an import with each other, and with those in the cluster."""
