"""The interface for current IoTDB clients: its structs, status codes and result encoding."""
