"""The values every layer shares: identities, entries, memberships, plans, filters, schemas, and what a disk is.

Of this project, they may import only `errors`, `version` and `zone_rules`.
"""
