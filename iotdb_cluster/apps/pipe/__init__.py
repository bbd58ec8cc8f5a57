"""The sender of a pipe: a client of two clusters that replicates a database (docs/internals/pipes.md).

It works by anti-entropy: it compares range digests of both sides, and sends what differs. A lease at the edge admits
one sender at a time, and a fencing token at the centre refuses the late writes of an earlier one.
"""
