"""The words by which clients recognise that a query was stopped. Never change them.

A client asks for the later pages of a result with a call of IoTDB 0.10, whose errors have no `ErrorKind`.
"""

QUERY_TIMEOUT = "query_timeout_ms"
"""With code 701, this is part of the message of a query that reached its time limit."""

QUERY_KILLED = "KILL QUERY stopped this query"
"""With code 400, this is the message of a query that somebody has stopped."""
