"""Sends requests to the control API of a test broker."""

import json
from typing import Any
from urllib.parse import urlsplit

TIMEOUT_SECONDS = 120


class ControlError(Exception):
    """A request to the control API failed. `status` is the HTTP status, or `None` if there was no response."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


def send(method: str, url: str, body: object) -> Any:
    # pytest loads this module in every suite. http.client is slow to import, and it imports ssl, which a suite with
    # gevent must patch first. Unlike urllib, it uses no proxy.
    from http.client import HTTPConnection, HTTPException

    parts = urlsplit(url)
    connection = HTTPConnection(parts.netloc, timeout=TIMEOUT_SECONDS)
    try:
        content = None if body is None else json.dumps(body).encode()
        connection.request(method, parts.path, content, {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
    except (OSError, HTTPException) as error:
        raise ControlError(f"{method} {url} got no response: {error}") from error
    finally:
        connection.close()
    if response.status == 200:
        return json.loads(text)
    try:
        message = json.loads(text)["message"]
    except (ValueError, KeyError, TypeError):
        message = f"{method} {url} returned HTTP {response.status}: {text}"
    raise ControlError(message, response.status)
