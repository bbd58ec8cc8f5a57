"""The words of errors and warnings that several layers share."""
