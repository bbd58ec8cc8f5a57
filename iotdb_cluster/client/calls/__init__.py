"""Sends the requests of a session. Each module has the requests for one subject, such as rows or SQL."""
