// Buttons, and the dialogs and messages of the changes that they make.

import { messageOf } from "../lib/api.js";
import { h, render } from "../lib/dom.js";
import { refresh } from "../lib/signals.js";
import { icon } from "./icons.js";

const TOAST_MS = 5_000;
const TOASTS_MAX = 3;

/**
 * A button with a `refusal` looks disabled, but keeps its place in the tab order and gives the
 * reason when it is pressed. Presses are ignored until the promise of the last one has settled.
 * @param {string} label
 * @param {() => unknown} act
 * @param {{refusal?: string, kind?: "primary" | "danger" | "quiet", symbol?: import("./icons.js").IconName}} [options]
 */
export function button(label, act, { refusal, kind, symbol } = {}) {
  const onclick = async (/** @type {{currentTarget: Element}} */ { currentTarget }) => {
    if (refusal) return toast("warn", refusal);
    if (pressed.has(currentTarget)) return;
    pressed.add(currentTarget);
    try {
      await act();
    } finally {
      pressed.delete(currentTarget);
    }
  };
  const attributes = { type: "button", title: refusal, "aria-disabled": Boolean(refusal) && "true", onclick };
  return h(kind ? `button.${kind}` : "button", attributes, symbol && icon(symbol), label);
}

/** @type {WeakSet<Element>} */
const pressed = new WeakSet();

/**
 * Makes a change, reports its result, and reloads the page's data.
 * @param {() => Promise<string>} change Returns the message of its success.
 */
export async function perform(change) {
  try {
    toast("good", await change());
  } catch (error) {
    toast("bad", messageOf(error));
  }
  refresh();
}

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {Child} text
 * @property {Child} [details] Content below the text.
 * @property {string} verb The label of the button that confirms.
 * @property {boolean} [isDestructive]
 * @property {{label: string, value: string, presets: string[]}} [input]
 * @property {(value: string) => Promise<string>} change Returns the message of its success.
 */

/**
 * Finds out what a change would affect, and then asks, unless the user has left the page meanwhile.
 * @param {(signal: AbortSignal) => Promise<Question | string>} examine Returns a message if there is nothing to do.
 */
export async function examineAndAsk(examine) {
  const address = location.hash;
  try {
    const question = await examine(new AbortController().signal);
    if (location.hash !== address) return;
    if (typeof question === "string") toast("warn", question);
    else ask(question);
  } catch (error) {
    toast("bad", messageOf(error));
  }
}

/** A question is about the page behind it, so it must not outlast that. */
export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}

/**
 * Asks before a change. The dialog stays open if the change fails.
 * @param {Question} question
 */
export function ask({ title, text, details, verb, isDestructive, input, change }) {
  const dialog = /** @type {HTMLDialogElement} */ (h("dialog", { "aria-label": title }));
  let [value, problem, isBusy] = [input?.value ?? "", "", false];
  const set = (/** @type {string} */ typed) => {
    value = typed;
    draw();
  };
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    if (isBusy) return;
    [problem, isBusy] = ["", true];
    draw();
    try {
      toast("good", await change(value.trim()));
      dialog.close();
    } catch (error) {
      problem = messageOf(error);
      if (!dialog.open) toast("bad", problem);
    }
    isBusy = false;
    draw();
    refresh();
  };
  const draw = () => render(dialog, h("form", { onsubmit },
    h("h2", {}, title),
    h("p", {}, text),
    details,
    input && [
      h("label.field", {}, h("span", {}, input.label),
        h("input", { value, required: true, spellcheck: "false", oninput: (event) => set(event.target.value) })),
      h("div.actions", {}, input.presets.map((preset) => button(preset, () => set(preset)))),
    ],
    problem !== "" && h("p.error", { role: "alert" }, problem),
    h("footer.actions", {},
      button("Close", () => dialog.close()),
      h(isDestructive ? "button.danger" : "button.primary", { "aria-disabled": isBusy && "true" },
        isBusy ? "Working…" : verb))));
  draw();
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

/**
 * Shows a message. An error stays until it is dismissed or newer messages displace it.
 * @param {Tone} tone
 * @param {string} text
 */
export function toast(tone, text) {
  const region = /** @type {HTMLElement} */ (document.getElementById("toasts"));
  const message = h(`div.toast.${tone}`, {},
    icon(tone === "good" ? "check" : "alert"),
    h("p", {}, text),
    h("button.quiet", { "aria-label": "Dismiss", onclick: () => message.remove() }, icon("cross")));
  region.append(message);
  if (region.childElementCount > TOASTS_MAX) region.firstElementChild?.remove();
  if (tone !== "bad") setTimeout(() => message.remove(), TOAST_MS);
}
