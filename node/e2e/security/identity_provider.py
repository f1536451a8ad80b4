"""An OAuth identity provider for tests: a JWKS endpoint, and a token endpoint that trusts any client."""

import base64
import http.server
import json
import pathlib
import subprocess
import threading
import time

from harness import need


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments: str, data: str = "") -> bytes:
    need("need_openssl")
    return subprocess.run(["openssl", *arguments], input=data.encode(), capture_output=True, check=True).stdout


class IdentityProvider(http.server.ThreadingHTTPServer):
    """GET returns the keys. POST to `/AUDIENCE` returns a token whose subject is the client id."""

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.key = str(directory / "identity-provider.key")
        openssl("genrsa", "-out", self.key, "2048")
        modulus = bytes.fromhex(openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().partition("=")[2])
        self.jwk = {"kty": "RSA", "kid": "1", "use": "sig", "alg": "RS256", "n": encode(modulus), "e": "AQAB"}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def token(self, subject: str, audience: str) -> str:
        now = int(time.time())
        claims = {"iss": self.url, "aud": audience, "sub": subject, "iat": now, "exp": now + 3600}
        signed = ".".join(encode(json.dumps(it).encode()) for it in ({"alg": "RS256", "kid": "1"}, claims))
        return f"{signed}.{encode(openssl('dgst', '-sha256', '-sign', self.key, data=signed))}"


class Handler(http.server.BaseHTTPRequestHandler):
    server: IdentityProvider

    def do_GET(self) -> None:
        self.respond({"keys": [self.server.jwk]})

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        client = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode().partition(":")[0]
        self.respond({"access_token": self.server.token(client, self.path[1:]), "token_type": "Bearer"})

    def respond(self, content: object) -> None:
        body = json.dumps(content).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Keeps requests out of the test's output."""
