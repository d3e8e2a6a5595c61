"""A service with tasks. Run `uvicorn service:app`, and beside it `chronon-worker service`."""

from pathlib import Path

from chronon import Tasks, current_delivery
from fastapi import FastAPI

app = FastAPI()
tasks = Tasks("mail", backoff="1s", lease="5s")


@tasks.task(timeout="1m")
def send(user: int, subject: str) -> None:
    # A call may run twice. Its id names the file, so a repeat adds no mail.
    Path(f"{current_delivery().id}.mail").write_text(f"{user}: {subject}")


@tasks.task(cron="0 9 * * *", priority=5)
async def report() -> None:
    await send.options(id=f"mail-{current_delivery().id}").enqueue_async(0, "Daily report")


@app.post("/users/{user}")
async def sign_up(user: int) -> None:
    await send.options(id=f"welcome-{user}", priority=1).enqueue_async(user, "Welcome")
    await send.options(id=f"trial-{user}", delay="14d").enqueue_async(user, "Your trial ends")


@app.post("/users/{user}/subscription")
def subscribe(user: int) -> None:
    tasks.client.events.cancel_unfinished(tasks.topic, f"trial-{user}")
