"""A name server for the system's real resolver. It knows A and AAAA records, and can fall silent."""

import ipaddress
import socket
import struct
import threading

HEADER_BYTES = 12
VERSION_OF_TYPE = {1: 4, 28: 6}
FOUND, NO_SUCH_NAME = 0x8580, 0x8583
NAME_OF_QUESTION = 0xC000 | HEADER_BYTES


class NameServer:
    def __init__(self, ip, records):
        self.is_dead = False
        """The socket stays open. So a caller gets no error, and waits as for a machine that is off."""
        self._records = records
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind((ip, 53))
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        while True:
            query, caller = self._socket.recvfrom(512)
            if not self.is_dead:
                self._socket.sendto(self._response_to(query), caller)

    def _response_to(self, query):
        labels = []
        at = HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        (kind,) = struct.unpack_from(">H", query, at + 1)
        ips = [ipaddress.ip_address(ip) for ip in self._records.get(".".join(labels), ())]
        answers = [
            struct.pack(">HHHIH", NAME_OF_QUESTION, kind, 1, 0, len(ip.packed)) + ip.packed
            for ip in ips
            if ip.version == VERSION_OF_TYPE.get(kind)
        ]
        header = query[:2] + struct.pack(">5H", FOUND if ips else NO_SUCH_NAME, 1, len(answers), 0, 0)
        return header + query[HEADER_BYTES : at + 5] + b"".join(answers)
