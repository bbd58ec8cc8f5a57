"""A data group: the time series of one header, on each of its members."""
