"""What nodes and jobs report about themselves."""
