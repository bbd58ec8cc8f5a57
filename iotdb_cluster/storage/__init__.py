"""How data is laid out in memory and on a disk.

`logstore` keeps the Raft log, and `timeseries` the series of one data group.

From outside this package, they may import only the shared modules, such as `columns`, `types` and `system`. They
never call another node.
"""
