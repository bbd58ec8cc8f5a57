"""SELECT and SHOW."""
