"""The sender of a pipe: a client of two clusters that replicates a database (docs/internals/pipes.md).

The *edge* is the cluster that the pipe reads, and the *centre* is the cluster to which it writes. The edge records
which time ranges have changed. The sender divides these *spans* into *pieces*, which it compares and finishes as a
whole. A *range digest* is the count, checksum, first and last timestamp of a device or series in a time range.
*Surplus* means points that only the centre has.

It works by anti-entropy: it compares range digests of both sides, and sends what differs. A lease at the edge admits
one sender at a time, and a fencing token at the centre refuses the late writes of an earlier one.
"""
