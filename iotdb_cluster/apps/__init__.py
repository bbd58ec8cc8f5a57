"""The programs that run beside a cluster, each in a process of its own.

`gateway` serves HTTP, with `line_protocol`, and `standard_sql` serves the PostgreSQL port. `mqtt`, `import_export`,
`backup`, `disputes`, `rename` and `pipe` do the work of commands.

They reach a running node only through its ports. They may import everything but `cli` and `demo` as a library: for
example, `backup` reads data files with `storage`.
"""
