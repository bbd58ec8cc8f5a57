"""One node's replica of a data group, which is a Raft group that stores a share of the cluster's time series."""
