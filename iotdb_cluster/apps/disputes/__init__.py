"""Shows where replicas differ, and makes all equal to the one that a person has chosen (`iotdb-cluster resolve`).

A *dispute* is a time range of a database in which the replicas of a data group have different points.
"""
