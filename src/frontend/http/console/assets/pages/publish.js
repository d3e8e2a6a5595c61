// The form that publishes an event or schedules a webhook, beside the same request for curl.

import { Problem, getAll, messageOf, path, send } from "../lib/api.js";
import { leftOut } from "../lib/coverage.js";
import { h } from "../lib/dom.js";
import { fieldOf, randomId, repeats, requestOf, topicOf, trimmed, usesZone } from "../lib/draft.js";
import { curl } from "../lib/format.js";
import { zone } from "../lib/preferences.js";
import { refusal, refusalEverywhere } from "../lib/rights.js";
import { eventHref, go, href, parameter } from "../lib/router.js";
import { redraw, refresh } from "../lib/signals.js";
import { resolveDueTime } from "../lib/times.js";
import { toast } from "../ui/actions.js";
import { card, command, heading, refused } from "../ui/blocks.js";

/**
 * @typedef {import("../lib/draft.js").Field} Field
 * @typedef {import("../lib/draft.js").Draft} Draft
 * @typedef {{draft: Draft, topics: string[], problem?: Problem, isBusy: boolean}} Form
 */

/** @type {Record<string, [string, string]>} */
const TIMINGS = {
  in: ["Delay", "A span such as 90s, 2h or 30d."],
  at: ["Time", "A time such as 2030-01-05 09:00."],
  cron: ["Cron expression", "Minute, hour, day, month and weekday."],
  every: ["Interval", "A span such as 15m."],
};

/** @returns {Page} */
export function publish() {
  const topic = parameter("topic");
  /** @type {Form} */
  const form = {
    isBusy: false,
    topics: [],
    draft: {
      kind: topic ? "event" : "webhook", topic, url: "", id: "", key: "", ttl: "", payload: "", format: "json",
      pairs: "", timing: "in", in: "30s", at: "", cron: "0 9 * * *", every: "1h", zone: zone(),
    },
  };
  return {
    title: "Publish",
    intervalMs: 10_000,
    async load(signal) {
      form.topics = await topicNames(signal);
      const allowed = form.topics.filter((name) => !refusal("publish", name));
      const reason = refusalEverywhere("publish");
      return () => [
        heading("Publish", "Schedule a webhook, or publish an event to a topic."),
        reason ? h("section.card", {}, refused(reason)) : h("div.split", {}, fields(form, allowed), preview(form)),
      ];
    },
  };
}

/**
 * @param {Form} form
 * @param {string[]} topics
 */
function fields(form, topics) {
  const { draft, problem } = form;
  const isWebhook = draft.kind === "webhook";
  const timing = TIMINGS[draft.timing];
  const recurringAction = isWebhook ? "manage" : "schedule";
  const action = repeats(draft) ? recurringAction : "publish";
  const { topic } = trimmed(draft, form.topics);
  const reason = isWebhook || !topic ? refusalEverywhere(action) : refusal(action, topic);
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (!reason && !form.isBusy) submit(form);
  };
  return h("form.card.form", { onsubmit },
    choice(form, "kind", "Kind", { webhook: "Webhook", event: "Event in a topic" }),
    isWebhook
      ? input(form, "url", "URL", "The node's setting “webhooks” must allow it.",
        { required: true, type: "url", placeholder: "https://example.com/hook" })
      : input(form, "topic", "Topic", "", { required: true, list: "topics" }),
    h("datalist", { id: "topics" }, topics.map((value) => h("option", { value }))),
    choice(form, "timing", "When", { now: "Now", in: "After a delay", at: "At a time", cron: "Cron", every: "Every" }),
    timing && h("div.pair", {},
      input(form, /** @type {Field} */ (draft.timing), ...timing, { required: true }),
      usesZone(draft) && input(form, "zone", "Time zone", "An IANA name such as Europe/Berlin.")),
    input(form, "payload", isWebhook ? "Body" : "Payload", "", { rows: 4, placeholder: '{"order": 1042}' }),
    choice(form, "format", "Format", { json: "JSON", text: "Text" }),
    h("div.pair", {},
      input(form, "id", repeats(draft) ? "Name of the schedule" : "Id", "Optional. The default is random."),
      input(form, "ttl", "Time to live", "Optional. It counts from the due time."),
      !isWebhook && input(form, "key", "Ordering key", "Optional.")),
    isWebhook
      ? input(form, "pairs", "Headers", "Optional. One NAME: VALUE on each line.", { rows: 2 })
      : input(form, "pairs", "Meta", "Optional. One NAME=VALUE on each line.", { rows: 2 }),
    h("footer", {},
      problem && h("p.error", { role: "alert", id: "problem" }, problemText(problem, draft)),
      h("div.actions", {},
        h("button.primary", { "aria-disabled": Boolean(reason || form.isBusy) && "true" },
          isWebhook ? "Schedule webhook" : "Publish event"),
        reason && h("small", {}, reason))));
}

/**
 * @param {Form} form
 * @param {Field} field
 * @param {string} label
 * @param {string} hint
 * @param {import("../lib/dom.js").Attributes} [extra] With `rows`, the field has several lines.
 */
function input(form, field, label, hint, extra = {}) {
  const isAtFault = form.problem !== undefined && fieldOf(form.problem) === field;
  const attributes = {
    ...extra, id: `field-${field}`, spellcheck: "false", autocomplete: "off", oninput: setter(form, field),
    "aria-invalid": isAtFault && "true", "aria-describedby": isAtFault ? "problem" : `hint-${field}`,
  };
  const value = form.draft[field];
  return h("div.field", { "data-key": field },
    h("label", { for: attributes.id }, label),
    extra.rows ? h("textarea", attributes, value) : h("input", { ...attributes, value }),
    h("small", { id: `hint-${field}` }, hint));
}

/**
 * @param {Form} form
 * @param {Field} field
 * @param {string} label
 * @param {Record<string, string>} options Labels by value.
 */
function choice(form, field, label, options) {
  const oninput = setter(form, field);
  return h("fieldset", { "data-key": field }, h("legend", {}, label),
    h("div.segments", {}, Object.entries(options).map(([value, text]) => h("label", {},
      h("input", { type: "radio", name: field, value, checked: form.draft[field] === value, oninput }),
      text))));
}

/**
 * @param {Form} form
 * @param {Field} field
 */
function setter(form, field) {
  return (/** @type {{target: HTMLInputElement}} */ { target }) => {
    form.draft[field] = target.value;
    form.problem = undefined;
    redraw();
  };
}

/** @param {Form} form */
function preview(form) {
  const draft = trimmed(form.draft, form.topics);
  const request = requestOf({ ...draft, topic: draft.topic || "TOPIC", url: draft.url || "URL" });
  return h("div", {}, card("The same with curl", request instanceof Problem
    ? h("p.blank", {}, request.message)
    : h("div.padded", {}, command(curl(request.route, request.body)))));
}

/**
 * @param {Problem} problem
 * @param {Draft} draft
 */
function problemText(problem, draft) {
  if (!problem.isOutcomeUnknown) return messageOf(problem);
  const advice = `Send it again unchanged: its ${repeats(draft) ? "name" : "id"} prevents a duplicate.`;
  return `The ${repeats(draft) ? "schedule" : "event"} may or may not be stored. ${advice} Cause: ${problem.message}`;
}

/** @param {Form} form */
async function submit(form) {
  // The id stays in the form, so that a retry after a lost answer cannot publish twice.
  if (form.draft.id.trim() === "") form.draft.id = randomId();
  const draft = trimmed(form.draft, form.topics);
  const request = requestOf(draft);
  [form.problem, form.isBusy] = [undefined, true];
  redraw();
  try {
    if (request instanceof Problem) throw request;
    if (draft.timing === "at") await resolveDueTime(draft.at, draft.zone, "Now");
    if (repeats(draft)) await requireNewSchedule(topicOf(draft), draft.id);
    showReceipt(await send("POST", request.route, request.body), request.body.meta);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    form.problem = error;
    if (error.isTemporary) refresh();
  } finally {
    form.isBusy = false;
    redraw();
  }
}

/**
 * The node would replace a schedule of this name, and drop all that the form has no field for.
 * @param {string} topic
 * @param {string} name
 */
async function requireNewSchedule(topic, name) {
  const { signal } = new AbortController();
  if (!(await topicNames(signal)).includes(topic)) return;
  /** @type {Api.Schedule[]} */
  const schedules = await getAll(path`v1/topics/${topic}/schedules`, "schedules", signal);
  if (schedules.some((schedule) => schedule.name === name)) {
    const detail = `The schedule ${name} exists already, and is unchanged. Choose another name.`;
    throw new Problem({ code: "conflict", field: "id", detail });
  }
  if (leftOut(signal).length > 0) {
    const detail = `Nothing was saved, because an unavailable partition of ${topic} may have a schedule of this name.`;
    throw new Problem({ code: "unavailable", detail });
  }
}

/**
 * The names are whole in any outage, so what the counters beside them lack is not noted under `signal`.
 * @param {AbortSignal} signal
 * @returns {Promise<string[]>}
 */
async function topicNames(signal) {
  return (await getAll("v1/topics", "topics", AbortSignal.any([signal]))).map(({ name }) => name);
}

/**
 * @param {Api.Receipt} receipt
 * @param {any} meta
 */
function showReceipt({ topic, id, partition_key, status }, meta) {
  if (status === "duplicate") toast("warn", `The id ${id} is already known, so nothing was published.`);
  else toast("good", status === "recurring" ? `Saved the schedule ${id}.` : `Accepted ${id}.`);
  if (refusal("read", topic)) go(href("topic", { topic }));
  else go(status === "recurring" ? href("schedules", { topic }) : eventHref({ topic, id, partition_key, meta }));
}
