"""The client interface of IoTDB 0.10 (2020): its structs, status codes and result encoding."""
