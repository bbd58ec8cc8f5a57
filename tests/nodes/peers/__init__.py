"""The ports that nodes call."""
