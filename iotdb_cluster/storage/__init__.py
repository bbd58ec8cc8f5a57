"""How data is laid out in memory, on a disk, and over slots.

`logstore` keeps the Raft log, and `timeseries` the series of one data group. `columns` has values as arrays, and
`slots` has the slots, their owners and the ring.

From outside this package, they may import only the shared modules, such as `types` and `system`. They never call
another node.
"""
