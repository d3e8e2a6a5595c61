"""A single node whose ids are the microseconds of its wall clock, in the stepped or the preloaded mode."""

import json
import sys
import time

for line in sys.stdin:
    message = json.loads(line)
    assert message["dest"] == "n0"
    is_stepped = "wall_us" in message
    body = {
        "type": message["body"]["type"] + "_ok",
        "in_reply_to": message["body"]["msg_id"],
        "id": message["wall_us"] if is_stepped else time.time_ns() // 1000,
        "stepped": is_stepped,
    }
    print(json.dumps({"src": "n0", "dest": message["src"], "body": body}), flush=True)
    if is_stepped:
        print(json.dumps({"src": "n0", "dest": "sim", "body": {"type": "idle"}}), flush=True)
