"""The storage engine: the series and points of one replica, in memory and in Parquet files (docs/internals/storage.md).

`store.GroupStore` is the entry point. It applies the plans of a data group's log, and knows nothing of Raft.
"""
