"""Describes the stored history of a database as periods with checksums, by which replicas find out what they lack.

A *period* is a set of data files whose time ranges overlap.
"""
