"""Imports a list, such as that of the machines of a plant, as a table without time (`import --table`)."""
