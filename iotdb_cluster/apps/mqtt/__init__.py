"""Subscribes to the user's MQTT broker, and writes the messages as an ordinary client (docs/mqtt.md)."""
