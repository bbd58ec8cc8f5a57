"""The main job: load real data into a local cluster, lose, add and remove nodes, and compare every point.

It may import everything, and nothing imports it.
"""
