"""Reads files of InfluxDB's line protocol. The parser and the paths are those of the gateway."""
