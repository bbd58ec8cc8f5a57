"""Controllers: they compare the applied state with the wanted state, and take the next step."""
