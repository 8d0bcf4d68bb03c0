"""Login sessions, a rate limit and a background job, written as for Redis with Sentinel."""

import os

from flask import Flask, request, session
from flask_limiter import Limiter
from flask_limiter.util import get_remote_address
from flask_session import Session
from redis import Sentinel
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from redis.sentinel import SentinelManagedConnection
from rq import Queue, Worker
from werkzeug.security import check_password_hash, generate_password_hash

SENTINELS = os.environ.get("SENTINELS", "127.0.0.1:7404,127.0.0.1:7414,127.0.0.1:7424")
# Stands in for a table of users.
PASSWORDS = {"ada": generate_password_hash("lovelace")}


class Connection(SentinelManagedConnection):
    """Asks the Sentinels before a retry. redis-py 8.2 would retry at the dead node's address."""

    def send_packed_command(self, *args, **kwargs):
        self.connect()
        super().send_packed_command(*args, **kwargs)


sentinel = Sentinel([address.rsplit(":", 1) for address in SENTINELS.split(",")])
# Without retries, requests fail until the Sentinels name another node.
retry = Retry(ConstantBackoff(0.25), 40)
redis = sentinel.master_for("db0", connection_class=Connection, retry=retry)
queue = Queue(connection=redis)

app = Flask(__name__)
app.config.update(
    SESSION_TYPE="redis",
    SESSION_REDIS=redis,
    SESSION_COOKIE_SAMESITE="Lax",
    RATELIMIT_STORAGE_URI="redis://",
    RATELIMIT_STORAGE_OPTIONS={"connection_pool": redis.connection_pool},
)
Session(app)
limiter = Limiter(get_remote_address, app=app)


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


@app.post("/report")
def request_report():
    if "user" not in session:
        return "not logged in\n", 401
    session["job"] = queue.enqueue(write_report, session["user"], request.form["topic"]).id
    return "queued\n", 202


@app.get("/report")
def show_report():
    job = "job" in session and queue.fetch_job(session["job"])
    if not job:
        return "no report\n", 404
    return job.return_value() or "not ready\n", {"Content-Type": "text/plain; charset=utf-8"}


def write_report(user, topic):
    """Stands in for work that is too slow for a request."""
    return f"a report on {topic} for {user}\n"


@app.cli.command()
def worker():
    """Run the queued jobs."""
    Worker([queue], connection=redis).work()


@app.post("/logout")
def logout():
    session.clear()
    return "logged out\n"


@app.errorhandler(429)
def too_many_attempts(_error):
    return "too many attempts; try again later\n", 429
