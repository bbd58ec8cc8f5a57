"""Pushdown: lets the cluster's nodes do a part of a query, such as choosing columns and rows, aggregating, or stopping
at a limit.

A *scan* is the request with which one table of the query is read from the nodes. A scan may return more rows than the
query needs, but never fewer. A condition is removed from the query only if the scan applies it exactly. So each rule
here applies only to forms that it knows, and anything else reads all rows."""
