import asyncio
from collections import Counter

import httpx
from service import app, tasks


def test_a_month_of_mail(chronon_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tasks, "client", chronon_node.client)
    web = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://service")
    for path in ("/users/7", "/users/8", "/users/8/subscription"):
        asyncio.run(web.post(path)).raise_for_status()
    assert tasks.drain() == 2

    tasks.advance("30d")
    mails = Counter(file.read_text() for file in tmp_path.glob("*.mail"))
    assert mails == {"7: Welcome": 1, "8: Welcome": 1, "7: Your trial ends": 1, "0: Daily report": 30}
