"""Converts Thrift calls to requests with plain values, and results to answers."""
