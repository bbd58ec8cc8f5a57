"""Executes the calls that the sender of a pipe makes to the nodes (docs/internals/pipes.md).

A *pipe* replicates one database from a source cluster, the *edge*, to a *target* database in another cluster, the
*centre*. Its *sender* is a separate process, which is a client of both clusters.
"""
