"""Our own bytes inside Thrift fields, logs and snapshots (docs/internals/wire/payloads.md)."""
