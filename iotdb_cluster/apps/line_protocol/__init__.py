"""InfluxDB's line protocol without HTTP: the parser, the paths of its series, and the writer."""
