"""The HTTP interface of InfluxDB 1, 2 and 3, as far as collectors need it."""
