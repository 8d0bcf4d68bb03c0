"""The job for Celery and RQ. As a program, it enqueues one for each."""

import os

from celery import Celery
from redis import Redis
from rq import Queue

redis = Redis.from_url(os.environ["REDIS_URL"])
app = Celery("tasks", broker=os.environ["REDIS_URL"])
app.conf.broker_transport_options = {"global_keyprefix": "{celery}"}


def report(library):
    redis.sadd("done", library)


celery_report = app.task(report, name="report")

if __name__ == "__main__":
    celery_report.delay("celery")
    Queue("{rq}", connection=redis).enqueue("tasks.report", "rq")
