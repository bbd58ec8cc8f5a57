"""A package, so that its shared node stops after its last test."""
