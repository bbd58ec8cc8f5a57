"""Consensus, and what the nodes of a cluster agree on.

`raft` is the pure protocol of one group, and `replication` runs the groups of a node. `metagroup.member` has
`MetaGroupMember`, and `datagroup.member` has `DataGroupMember`. `controllers` are what a node does on its own, such as
moving slots, and `transfer` copies files between nodes.

They may import `protocol`, `storage`, `topology`, `sql` and the shared modules. They see no Thrift struct and no
client.
"""
