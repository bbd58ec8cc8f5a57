"""The client library for Python programs. The commands, the gateway and the other tools use it, too.

`session.Session` reads and writes through the client port, and `dbapi` offers it as PEP 249. `admin` is for operators.
It may import `protocol`, `storage`, `topology`, `sql` and the shared modules, but nothing of `cluster` or `server`.
"""
