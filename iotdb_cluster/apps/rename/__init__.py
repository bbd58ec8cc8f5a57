"""Does the work of `iotdb-cluster rename`: copies series to a new path, compares them, and deletes the old ones.

`plan` finds out what must be done, and `renaming` does it. The command stores no progress. Each run plans from what
the cluster has, so a repeated command finishes an interrupted one (docs/internals/renames.md).
"""
