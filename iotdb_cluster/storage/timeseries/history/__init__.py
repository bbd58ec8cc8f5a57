"""The stored history of a database as periods with checksums, by which replicas find out what they lack."""
