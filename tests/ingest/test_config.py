"""Configuration files that were pasted from a web page or a word processor."""

import unittest

from support import folder, run


class Config(unittest.TestCase):
    def test_a_character_that_only_looks_like_syntax_is_named(self):
        path = folder(self) / "c.toml"
        for line, message in [
            ("node\u00a0= 1", ":2:5: .*no-break space"),
            ("node = 1\u200b", ":2:9: .*invisible"),
            ("cluster = \u201cprod\u201d", ":2:11: .*curly quote"),
        ]:
            path.write_text(f"# A\u00a0note\n{line}\n", encoding="utf-8")
            self.assertRegex(run("serve", "--config", path)[2], message)
