"""Login sessions and a rate limit, written as for Redis. Only the address points to Kvorum."""

import os

from flask import Flask, request, session
from flask_limiter import Limiter
from flask_limiter.util import get_remote_address
from flask_session import Session
from redis import Redis
from werkzeug.security import check_password_hash, generate_password_hash

REDIS_URL = os.environ.get("REDIS_URL", "redis://127.0.0.1:6379")
# Stands in for a table of users.
PASSWORDS = {"ada": generate_password_hash("lovelace")}

app = Flask(__name__)
app.config.update(
    SESSION_TYPE="redis",
    SESSION_REDIS=Redis.from_url(REDIS_URL),
    SESSION_COOKIE_SAMESITE="Lax",
)
Session(app)
limiter = Limiter(get_remote_address, app=app, storage_uri=REDIS_URL)


@app.post("/login")
@limiter.limit("5 per 15 minutes")
def login():
    user = request.form["user"]
    if user not in PASSWORDS or not check_password_hash(PASSWORDS[user], request.form["password"]):
        return "wrong user or password\n", 401
    session["user"] = user
    # A session id that someone has planted in the browser must not become a login.
    app.session_interface.regenerate(session)
    return "logged in\n"


@app.get("/")
def home():
    if "user" not in session:
        return "not logged in\n", 401
    return f"hello, {session['user']}\n"


@app.post("/logout")
def logout():
    session.clear()
    return "logged out\n"


@app.errorhandler(429)
def too_many_attempts(_error):
    return "too many attempts; try again later\n", 429
