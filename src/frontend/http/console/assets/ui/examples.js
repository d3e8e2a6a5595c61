// The commands that empty pages suggest.

import { path } from "../lib/api.js";
import { curl } from "../lib/format.js";
import { me } from "../lib/session.js";

/** A `--dev` node may post to its own health check. Any other needs a target on its allow-list. */
function target() {
  return me()?.dev ? new URL("health", document.baseURI).href : "https://example.com/hook";
}

export const examples = {
  webhook: () => curl("v1/webhooks", { url: target(), id: "hello", in: "30s" }),
  event: (topic = "reminders") => curl(path`v1/topics/${topic}/events`, { payload: "hello", in: "1m" }),
  topic: () => curl("v1/topics/reminders", {}, "PUT"),
  schedule: (topic = "reports") => curl(path`v1/topics/${topic}/events`, { id: "nightly", cron: "30 2 * * *" }),
  claim: (topic = "reminders") => curl(path`v1/topics/${topic}/groups/mailer/claim`, { wait: "30s" }),
};
