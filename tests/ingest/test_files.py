"""`chronon publish --file`."""

from datetime import UTC, datetime

import nodes
from support import counts, event, folder, run, start

SHEET = (
    "Reminders;;;;\r\n;;;;\r\nID;At;Payload;Meta.Team;Note\r\n"
    'a;25.12.2099 9:00;"Grüße; ""Ada""\nand Bo";sales;call first\r\n;;;;\r\nb;2099-01-05T09:00Z;;;\r\n'
)


class Files(nodes.SharedNodeTest):
    def load(self, content, *flags):
        path = folder(self) / "events"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return run("publish", self.name, "--server", self.node.grpc, "--file", path, *flags)

    def event(self, id):
        return event(self.api, self.name, id)

    def test_a_spreadsheet_is_imported_once(self):
        status, answer, log = self.load(SHEET.encode("utf-16"), "--zone", "Europe/Berlin", "--meta", "from=x")
        self.assertEqual((status, answer), (0, counts(accepted=2)), log)
        self.assertIn("the column `Note` is not imported", log)
        self.assertEqual(
            [self.event("a")[field] for field in ("due", "payload", "meta")],
            ["2099-12-25T08:00:00.000Z", 'Grüße; "Ada"\nand Bo', {"Team": "sales", "from": "x"}],
        )
        self.assertEqual(self.event("b")["payload"], "")
        self.assertEqual(self.load(SHEET.encode("utf-8-sig"), "--zone", "UTC")[:2], (0, counts(duplicates=2)))

    def test_windows_1252_needs_its_flag(self):
        content = "id,payload\na,5 € für\n".encode("cp1252")
        self.assertIn("line 2: the text is not valid UTF-8", self.load(content)[2])
        self.assertEqual(self.load(content, "--encoding", "windows-1252")[0], 0)
        self.assertEqual(self.event("a")["payload"], "5 € für")

    def test_bad_rows_are_named_and_a_second_run_adds_only_them(self):
        content = "id,at,payload\na,2099-01-05Z,x\nb,01/02/2099 0:00 UTC,x\nc,\x1b[31m,x\n"
        status, answer, log = self.load(content)
        self.assertEqual((status, answer), (1, counts(accepted=1, refused=2)))
        self.assertRegex(log, "line 3: .*ambiguous.*--date-order.*\n.*line 4: ")
        self.assertNotIn("\x1b", log)
        self.assertEqual(self.load(content, "--date-order", "dmy")[1], counts(1, 1, 1))
        self.assertEqual(self.event("b")["due"], "2099-02-01T00:00:00.000Z")

    def test_a_refusal_of_the_node_has_its_line(self):
        nodes.chronon("topic", "create", self.name, "--pending", "1", "--server", self.node.grpc)
        status, answer, log = self.load("id,in,key\na,1h,k\nb,1h,k\n")
        self.assertEqual((status, answer), (1, counts(accepted=1, refused=1)))
        self.assertIn("line 3: ", log)

    def test_many_batches_arrive(self):
        content = "id,in,payload\n" + "".join(f"{number},1h,x\n" for number in range(2100))
        self.assertEqual(self.load(content)[:2], (0, counts(accepted=2100)))
        self.assertEqual(self.event(2099)["state"], "scheduled")

    def test_rows_with_rules_declare_schedules(self):
        rows = [f"s{number};0 9 * * MON,THU;;x" for number in range(69)]
        bad = ["b;61 * * * *;;x", "c;;;x", "d;@daily;1h;x", "e;;1mo;x"]
        content = "\n".join(["ID;Cron;Every;Payload", *rows, "s69;;90m;y", "s69;;90m;y", *bad])
        status, answer, log = self.load(content, "--dry-run")
        self.assertEqual((status, answer["schedules"], answer["refused"]), (1, 71, 4), log)
        for _ in range(2):
            status, answer, log = self.load(content, "--zone", "Europe/Berlin")
            self.assertEqual((status, answer), (1, counts(refused=4) | {"schedules": 71}), log)
        self.assertRegex(log, "73: `cron`.*\n.*74: the rule is empty.*\n.*75: give either.*\n.*76: `every`")
        self.assertEqual(len(self.api.get(f"{self.topic}/schedules")["schedules"]), 70)
        self.assertEqual(self.api.get(f"{self.topic}/schedules/s0")["zone"], "Europe/Berlin")
        self.assertEqual(self.api.get(f"{self.topic}/schedules/s69")["payload"], "y")

    def test_only_json_lines_mix_events_and_schedules(self):
        mixed = '{"id": "a", "in": "1h"}\n{"id": "b", "every": "1h", "ttl": "5m", "payload": {"n": 1}}\n'
        self.assertEqual(self.load(mixed)[:2], (0, counts(accepted=1) | {"schedules": 1}))
        status, _, log = self.load("id,in,cron,payload\nc,1h,@daily,x\n")
        self.assertEqual(status, 1)
        self.assertIn("the column `cron` cannot stand beside", log)
        self.api.get(f"{self.topic}/events/c", 404)

    def test_a_pipe_is_published_without_waiting_for_its_end(self):
        process = start(self, "publish", self.name, "--server", self.node.grpc, "--file", "-")
        process.stdin.write(b'{"id": 7, "in": "1h", "payload": {"n": 1}, "meta": {"k": "v"}}\n')
        process.stdin.flush()
        found = nodes.until(lambda: self.event(7))
        self.assertEqual((found["payload"], found["meta"]["k"]), ({"n": 1}, "v"))
        process.communicate(timeout=nodes.WAIT_SECONDS_MAX)
        self.assertEqual(process.returncode, 0)

    def test_a_dry_run_publishes_nothing(self):
        status, answer, log = self.load(SHEET, "--dry-run", "--zone", "UTC")
        self.assertIn("--dry-run contacts no server", log)
        self.assertEqual((status, answer["valid"], answer["preview"][1]["line"]), (0, 2, 7))
        self.api.get(self.topic, 404)

    def test_rows_that_may_have_lost_their_time_need_a_flag(self):
        content = "id,at,payload\na,2099-01-05Z,x\nb,,x\nc,0001-01-01Z,x\nd,1899-12-30Z,x\ne,2020-01-05Z,x\n"
        self.assertEqual(self.load(content, "--dry-run")[1]["refused"], 4)
        status, answer, log = self.load(content)
        self.assertEqual((status, answer), (1, counts(accepted=1, refused=4)))
        self.assertRegex(
            log, "3: the time is empty.*\n.*4: .* empty date.*\n.*\n.*6: `at` has passed.*--past"
        )
        self.assertEqual(self.load(content, "--past", "skip")[:2], (0, counts(duplicates=1) | {"skipped": 4}))
        self.assertEqual(self.load(content, "--past", "publish")[:2], (0, counts(accepted=4, duplicates=1)))

    def test_a_row_for_now_is_published_and_a_stored_one_that_has_passed_is_a_duplicate(self):
        self.api.post(f"{self.topic}/events", {"id": "old"}, 201)
        content = f"id,at,payload\nold,2020-01-05Z,x\nnow,{datetime.now(UTC).isoformat()},x\n"
        self.assertEqual(self.load(content)[:2], (0, counts(accepted=1, duplicates=1)))

    def test_a_time_without_a_zone_is_refused(self):
        status, answer, log = self.load("id,at,payload\na,2099-01-05 09:00,x\nb,25.12.2099,x\n")
        self.assertEqual((status, answer, log.count("has no time zone")), (1, counts(refused=2), 2))

    def test_only_an_equal_row_may_repeat_an_id(self):
        content = "id,in,key,payload\na,1h,k,x\na,1h,k,x\na,1h,k,y\na,1h,other,x\n"
        status, answer, log = self.load(content)
        self.assertEqual((status, answer), (1, counts(accepted=1, duplicates=1, refused=2)))
        self.assertRegex(log, "line 4: line 2 has the id `a` too.*\n.*line 5: line 2 has")
        self.assertEqual(self.load("id,cron\ns,@daily\ns,@hourly\n", "--dry-run")[1]["refused"], 1)

    def test_past_covers_empty_times_but_not_a_delay_of_zero(self):
        content = '{"id":1,"at":null}\n{"id":2,"in":""}\n{"id":3,"in":"0"}\n{"id":4}\n'
        self.assertEqual(self.load(content, "--past", "refuse")[:2], (1, counts(accepted=1, refused=3)))
        _, answer, _ = self.load(content, "--past", "skip")
        self.assertEqual(answer, counts(accepted=1, duplicates=1) | {"skipped": 2})

    def test_times_are_read_as_go_and_javascript_print_them(self):
        times = [
            "2099-01-05 09:00:00 +0100 CET m=+0.25",
            "Mon Jan 05 2099 09:00:00 GMT+0100 (Central European Standard Time)",
            "Jan 5, 2099, 10:00 AM GMT+2",
        ]
        self.load("id;at\n" + "".join(f"{id};{text}\n" for id, text in enumerate(times)))
        for id, text in enumerate(times):
            self.assertEqual(self.event(id)["due"], "2099-01-05T08:00:00.000Z", text)

    def test_a_time_is_never_read_from_only_some_of_its_columns_or_in_two_orders(self):
        self.assertIn("merge it into `at`", self.load("id,at,Time,payload\na,2099-01-05,09:00,x\n")[2])
        content = "id,at,Time Zone\na,13/01/2099 09:00,Asia/Tokyo\nb,01/14/2099 09:00,UTC\nc,2099-01-05,UTC\n"
        _, answer, log = self.load(content)
        self.assertEqual(answer, counts(accepted=2, refused=1))
        self.assertEqual(self.event("a")["due"], "2099-01-13T00:00:00.000Z")
        self.assertIn("line 3: `at`: `01/14/2099 09:00` has day and month in another order", log)

    def test_a_row_that_ends_before_its_delay_is_refused(self):
        status, _, log = self.load("id,payload,in\na,hello\n")
        self.assertEqual((status, "ends before the column `in`" in log), (1, True))

    def test_an_empty_file_gets_a_warning(self):
        status, answer, log = self.load("")
        self.assertEqual((status, answer, "has no rows" in log), (0, counts(), True))

    def test_flags_that_cannot_apply_are_refused(self):
        for flags in (
            "x --file -",
            "--file - --in 1h",
            "--file - --id a",
            "--file - --key k",
            "--file - --replace",
            "x --dry-run",
            "x --date-order dmy",
            "x --encoding utf-8",
            "--dry-run",
            "",
        ):
            self.assertEqual(
                run("publish", self.name, "--server", self.node.grpc, *flags.split())[0], 2, flags
            )

    def test_a_missing_topic_or_right_is_one_error_and_a_quota_only_slows(self):
        node = nodes.Node(self.addCleanup, dev=False)
        server = ["--server", node.grpc]
        nodes.chronon("topic", "create", "t", *server)
        token = nodes.chronon("token", "create", "a", "--publish", "t*", "--requests", "20", *server).split()[
            -1
        ]
        nodes.chronon("auth", "enable", *server)
        rows = b"id,in\n" + b"".join(b"%d,1h\n" % number for number in range(30))
        for topic, cause in [("typo", "no such topic"), ("other", "publish")]:
            status, answer, log = run(
                "publish", topic, *server, "--file", "-", stdin=rows[:16], CHRONON_TOKEN=token
            )
            self.assertEqual((status, answer, log.count("\n")), (1, None, 1), log)
            self.assertIn(cause, log)
        status, answer, log = run("publish", "t", *server, "--file", "-", stdin=rows, CHRONON_TOKEN=token)
        self.assertEqual((status, answer), (0, counts(accepted=30)), log)
