"""The port of current IoTDB clients: its structs, status codes and result bytes."""
