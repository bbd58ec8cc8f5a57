"""Small helpers that know nothing of time series or clusters."""
