"""A web application with sliding sessions and "log out everywhere": python3 examples/sessions.py PORT"""

import secrets
import sys
from datetime import timedelta
from http.cookies import SimpleCookie
from urllib.parse import parse_qs
from wsgiref.simple_server import make_server

from shardkv import Client, Do, If, Options

IDLE, SLACK = timedelta(minutes=30), timedelta(minutes=3)
client = Client(options=Options(timeout=10))


def log_in(user: str) -> str:
    session, key = secrets.token_urlsafe(), f"generation:{user}"
    first = [Do.set(key, secrets.token_hex(8)), Do.get(key)]
    generation = client.transact([If.absent(key)], then=first, otherwise=[Do.get(key)]).results[-1].decode()
    client.set(f"session:{session}", f"{generation} {user}", ttl=IDLE + SLACK)
    return session


def user_of(session: str) -> str | None:
    record = client.get_and_touch(f"session:{session}", IDLE, slack=SLACK)
    if record is None:
        return None
    generation, user = record.decode().split(" ", 1)
    return user if client.get(f"generation:{user}") == generation.encode() else None


def log_out(session: str) -> None:
    client.delete(f"session:{session}")


def log_out_everywhere(user: str) -> None:
    client.delete(f"generation:{user}")


def application(request, respond):
    route = request["REQUEST_METHOD"], request["PATH_INFO"]
    cookie = SimpleCookie(request.get("HTTP_COOKIE", "")).get("session")
    status, headers, text = "200 OK", [("Content-Type", "text/plain; charset=utf-8")], "goodbye"
    if route == ("POST", "/login"):
        form = parse_qs(request["wsgi.input"].read(int(request.get("CONTENT_LENGTH") or 0)).decode())
        user = form.get("user", ["guest"])[0]  # Check the password here.
        # Behind HTTPS, add "; Secure".
        headers.append(("Set-Cookie", f"session={log_in(user)}; HttpOnly; SameSite=Lax"))
        text = f"welcome, {user}"
    elif not cookie or not (user := user_of(cookie.value)):
        status, text = "401 Unauthorized", "please log in"
    elif route == ("POST", "/logout"):
        log_out(cookie.value)
    elif route == ("POST", "/logout-everywhere"):
        log_out_everywhere(user)
    else:
        text = f"hello, {user}"
    respond(status, headers)
    return [f"{text}\n".encode()]


if __name__ == "__main__":
    with make_server("127.0.0.1", int(sys.argv[1]), application) as server:
        print("listening", flush=True)
        server.serve_forever()
