"""The process of a node, and what it does when it is asked.

`node` assembles the process. `services` has the handlers of all Thrift services, which turn structs into plain values.
`requests` carries out writes and statements, and `query` runs SELECT and SHOW.

They may import `cluster`, `protocol`, `storage`, `topology`, `sql` and the shared modules, but neither `apps` nor
`client`.
"""
