"""Finds series and reads their rows, on this node or on others.

A *scan* is a request for the rows or aggregates of many devices, and a *page* is one response to it. A *slot* is the
unit of data that a data group owns. A *spread* database is sharded by device over several data groups, and a *region*
is its share in one group.
"""
