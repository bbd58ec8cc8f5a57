"""The Thrift services: they convert calls to requests with plain values, and results to responses."""
