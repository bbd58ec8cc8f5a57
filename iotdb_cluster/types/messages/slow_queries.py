"""The advice in the error of a query that has run out of time."""

ORDER_HISTORY_ADVICE = "History from before release 0.9 is read faster after the statement ORDER HISTORY"
"""The node that reports the error may hold none of the data, so it cannot tell whether there is such history."""
