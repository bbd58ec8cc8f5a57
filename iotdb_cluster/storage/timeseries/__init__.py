"""The storage engine: the series and points of one replica, in memory and in Parquet files (docs/internals/storage.md).

`store.GroupStore` is the entry point. A *store* holds the data of one replica of a data group. It applies the *plans*
of the group's log, which are logged changes such as inserts and deletes, and knows nothing of Raft.

The *runtime* is the node's event loop, and a *turn* is one of its iterations. Any thread that brings an event may run a
turn, but only one at a time. All groups of the node wait for a turn, so slow work runs as a *job* outside of turns.
"""
