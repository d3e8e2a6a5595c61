"""The pages of Kafka groups and logs."""

import kafka_requests as kafka
from harness import ConsoleTest
from playwright.sync_api import expect
from test_safety import MARKUP


class Kafka(ConsoleTest):
    def test_groups_show_their_lag_and_members_and_an_unused_one_is_deleted(self):
        kafka.create_log(self.node, "clicks")
        self.api.post("/v1/topics/clicks/batch", {"events": [{}] * 5})
        kafka.commit(self.node, MARKUP, "clicks", 2)
        kafka.join(self.node, "busy", "clicks", MARKUP)
        self.open("groups")
        self.link("Kafka groups").click()
        expect(self.row(MARKUP).locator("td")).to_have_text([MARKUP, "clicks", "Empty", "0", "3"])
        self.link(MARKUP).click()
        expect(self.card("Offsets").locator("td")).to_have_text(["clicks", "0", "2", "5", "3"])
        # A poll may overlap the deletion.
        self.expected_failures = ["404"]
        self.button("Delete group").click()
        self.confirm("Delete")
        self.shows("1 group")
        self.link("busy").click()
        expect(self.card("Members")).to_contain_text(MARKUP)
        expect(self.button("Delete group")).to_be_disabled()
        self.link("clicks").click()
        self.shows("the topic is a log")
