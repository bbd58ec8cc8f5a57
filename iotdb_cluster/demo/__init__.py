"""The demo, which loads real data into a local cluster, loses, adds and removes nodes, and compares every point.

It may import everything, and nothing imports it.
"""
