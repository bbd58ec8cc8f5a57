"""A mail server on loopback that requires STARTTLS and a login, as public ones do, and keeps what it gets."""

import base64
import email
import email.policy
import socketserver
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from email.message import Message
from typing import NamedTuple


class Mail(NamedTuple):
    password: str
    message: Message


class _Conversation(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        connection = self.request
        lines = connection.makefile("rb")
        password = ""
        connection.sendall(b"220 ready\r\n")
        while line := lines.readline():
            response = b"250 ok"
            match line.decode().split():
                case ["EHLO", _]:
                    response = b"250-hello\r\n250 " + (b"STARTTLS" if connection is self.request else b"AUTH PLAIN")
                case ["STARTTLS"]:
                    connection.sendall(b"220 go on\r\n")
                    connection = self.server.tls.wrap_socket(connection, server_side=True)
                    lines = connection.makefile("rb")
                    continue
                case ["AUTH", "PLAIN", login]:
                    password = base64.b64decode(login).decode().rpartition("\0")[2]
                    response = b"235 welcome"
                case ["DATA"]:
                    connection.sendall(b"354 go on\r\n")
                    content = b"".join(iter(lines.readline, b".\r\n"))
                    self.server.mails.append(
                        Mail(password, email.message_from_bytes(content, policy=email.policy.SMTP))
                    )
                case ["QUIT"]:
                    response = b"221 bye"
            connection.sendall(response + b"\r\n")
        lines.close()
        connection.close()


@contextmanager
def mail_server(host: str, cert_file: str, key_file: str) -> Iterator[tuple[int, list[Mail]]]:
    """Yield the server's port, and the list to which it appends each mail."""
    with socketserver.TCPServer((host, 0), _Conversation) as server:
        server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.tls.load_cert_chain(cert_file, key_file)
        server.mails = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1], server.mails
        finally:
            server.shutdown()
