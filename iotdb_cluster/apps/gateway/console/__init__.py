"""The server side of the web console: its files, and the routes below `/api` that only its pages use."""
