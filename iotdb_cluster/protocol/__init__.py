"""The bytes between processes, and the connections that carry them. Nodes and clients share this code.

`wire` encodes Thrift messages, and `payloads` our own bytes inside fields, entries and snapshots. `network` opens
sockets, and `rpc` makes calls over them.

They may import `storage` and `topology`, whose columns and tables they encode, and the shared modules.
"""
