"""Shows where replicas differ, and gives all of them the side that a person has chosen (`iotdb-cluster resolve`)."""
