"""Builds the report of a node, from which `status`, the console and the metrics take their facts."""
