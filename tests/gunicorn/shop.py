"""The Flask application of run.py. Under `gunicorn --preload`, this module runs before the fork."""

import os

from chronon import Chronon
from flask import Flask

app = Flask(__name__)
client = Chronon(trust_env=False)
# The call leaves an open connection, which every worker inherits.
client.topics.list()


@app.post("/orders/<int:order>")
def remind(order: int) -> dict[str, object]:
    receipt = client.webhook(os.environ["RECEIVER_URL"], {"order": order}, delay="2s")
    return {"id": receipt.id, "status": receipt.status, "worker": os.getpid()}
