"""The Raft protocol of one group, as a pure state machine (docs/internals/consensus.md).

`core.Raft` takes events and returns effects. It touches no clock, thread, socket or file: `replication` does that.
"""
