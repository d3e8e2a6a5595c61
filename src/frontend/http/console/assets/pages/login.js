// Asks for a token.

import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { setToken } from "../lib/session.js";
import { refresh } from "../lib/signals.js";
import { command } from "../ui/blocks.js";
import { logo } from "../ui/shell.js";

/**
 * @param {string} [problem] The node's reason for refusing the last token.
 * @returns {View}
 */
export function login(problem) {
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    setToken(String(new FormData(event.target).get("token")).trim());
    refresh();
  };
  return () => h("form.card.login", { onsubmit },
    h("div.brand", {}, logo()),
    h("h1", {}, "Log in"),
    h("label.field", {}, h("span", {}, "API token or JWT"), h("input", {
      name: "token", type: "password", required: true, autocomplete: "off",
      pattern: " *[!-~]+ *", title: "A token has only ASCII characters, and no spaces.",
    })),
    problem && h("p.error", { role: "alert" }, sentence(problem)),
    !isSecureContext && h("p.error", {}, "This connection has no TLS, so the token crosses the network in plain text."),
    h("button.primary", {}, "Log in"),
    h("small", {}, "The token stays in this tab until you close it. An administrator can create one:"),
    command("chronon token create viewer --read '*'"));
}
