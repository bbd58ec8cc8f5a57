"""Requests and follows changes to a cluster, for the commands.

`start_progress`, `joining`, `readmission`, `removal` and `replica_count` each follow one kind of change. `watch` and
`reports` have what they share.
"""
