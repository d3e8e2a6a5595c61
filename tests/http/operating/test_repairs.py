"""Repairs over the requests port: its credentials without TLS, and the rebuilding of lost groups."""

import unittest

import nodes
from api_client import Client
from launcher import cluster
from nodes import chronon, until

TOPIC = "/v1/topics/jobs"


def succeeds(*arguments):
    try:
        chronon(*arguments)
    except AssertionError:
        return False
    return True


class Repairs(unittest.TestCase):
    def start(self, *format_flags):
        self.members = self.enterContext(cluster(nodes.BINARY, 3, "--http-api", format_flags=format_flags))
        self.api = Client(self.members[0].ports["http"])
        self.api.put(TOPIC, {})
        self.nodes = f"--nodes={self.members[0].address('requests')}"

    def publish(self, prefix):
        ids = {f"{prefix}{number}" for number in range(40)}
        self.api.post(f"{TOPIC}/batch", {"events": [{"id": id} for id in ids]})
        return ids

    def rebuild(self, ids, *flags):
        """Loses two nodes, and checks that the third goes on alone with all events."""
        command = ["cluster", "rebuild", "--lost=2,3", self.nodes, *flags]
        with self.assertRaisesRegex(AssertionError, "answers, so it is not lost"):
            chronon(*command, "--accept-loss")
        until(lambda: self.api.get(TOPIC)["counters"]["due_total"] == len(ids))
        for member in self.members[1:]:
            member.kill()
        plan = chronon(*command)
        for words in "would go on from node 1", "accepted events may be missing", "nothing has changed":
            self.assertIn(words, plan)
        self.assertNotIn("did not answer", plan)
        silent = self.members[1].address("requests")
        wider_plan = chronon("cluster", "rebuild", "--lost=2,3", f"{self.nodes},{silent}", *flags)
        self.assertIn(f"{silent} did not answer; unless its node is lost", wider_plan)
        # The survivor refuses while it has heard from a lost node recently.
        until(lambda: succeeds(*command, "--accept-loss"))
        self.members[0].wait_ready()
        until(lambda: self.api.exchange("PUT", "/v1/topics/new", {}).status == 200)
        ids |= self.publish("after")
        self.members[0].kill()
        self.members[0].start()
        self.members[0].wait_ready()
        claimed = []

        def has_all():
            answer = self.api.post(f"{TOPIC}/groups/g/claim", {"count": 99, "wait": "1s"})
            claimed.extend(delivery["id"] for delivery in answer["deliveries"])
            return len(claimed) >= len(ids)

        until(has_all)
        self.assertCountEqual(claimed, ids)

    def claim(self, api, topic, ids):
        """Acknowledges deliveries until all of `ids` have come, and returns them."""
        deliveries = []

        def has_all():
            answer = api.exchange("POST", f"{topic}/groups/g/claim", {"count": 99, "wait": "1s"})
            for delivery in answer.json["deliveries"] if answer.status == 200 else []:
                deliveries.append(delivery)
                api.post(
                    "/v1/settlements",
                    {"settlements": [{"delivery_id": delivery["delivery_id"], "action": "ack"}]},
                )
            return ids <= {delivery["id"].rpartition(":")[2] for delivery in deliveries}

        until(has_all)
        return deliveries

    def test_a_survivor_that_lags_gives_out_no_number_again(self):
        self.start()
        self.api.put("/v1/topics/copies", {})
        self.api.put(f"{TOPIC}/endpoints/onward", {"target": "topic:copies"})
        self.claim(self.api, "/v1/topics/copies", self.publish("before"))
        survivor, *others = self.members
        survivor.kill()
        other = Client(others[0].ports["http"])
        lost_ids = {f"lost{number}" for number in range(40)}
        batch = {"events": [{"id": id} for id in lost_ids]}
        until(lambda: other.exchange("POST", f"{TOPIC}/batch", batch).status == 200)
        earlier = self.claim(other, TOPIC, lost_ids)
        for member in others:
            member.kill()

        survivor.start()
        until(lambda: succeeds("cluster", "rebuild", "--lost=2,3", self.nodes, "--accept-loss"))
        survivor.wait_ready()
        ids = self.publish("after")
        later = [delivery for delivery in self.claim(self.api, TOPIC, ids) if delivery["id"] in ids]
        for field in "seq", "fencing_token":
            highest = max(int(delivery[field]) for delivery in earlier)
            self.assertGreater(min(int(delivery[field]) for delivery in later), highest, field)
        self.claim(self.api, "/v1/topics/copies", ids)

    def test_a_survivor_rebuilds_placed_raft_groups(self):
        self.start("--consensus=raft")
        chronon("cluster", "placement", "--replicas=3", "--replicas-per-node=8", self.nodes)
        self.rebuild(self.publish("before"))

    def test_a_plain_port_needs_a_credential_which_works_without_a_quorum(self):
        self.start()
        enabled = self.api.post("/v1/auth/enable", None, 201)
        self.api = self.api.using(enabled["token"])
        self.api.put("/v1/identities/ada", {"rights": [{"action": "read", "topics": "jobs"}]}, 204)
        tenant = self.api.post("/v1/tokens", {"identity": "ada"}, 201)["token"]
        read = ["log", "entry", "--consensus-group=4", "--op=1", "--timeout=2s", self.nodes]
        ids = self.publish("before")
        until(lambda: succeeds(*read, f"--token={self.api.token}"))
        until(lambda: not succeeds(*read))
        self.assertFalse(succeeds(*read, f"--token={tenant}"))
        file = self.members[0].data_dir / "node-token"
        until(file.exists)
        self.assertEqual(file.stat().st_mode & 0o077, 0)
        self.rebuild(ids, f"--token-file={file}")
