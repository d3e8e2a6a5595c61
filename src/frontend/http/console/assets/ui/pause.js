// The button that pauses or resumes a topic, a consumer group or a schedule.

import { Problem, send } from "../lib/api.js";
import { button, perform } from "./actions.js";

/** @typedef {"pause" | "resume"} Action */

const WORDS = { pause: ["Pause", "Paused"], resume: ["Resume", "Resumed"] };

/**
 * The changes that the node has not confirmed, by route. One may show as done although it has reached only some
 * partitions, so its button must go on repeating it, and not turn into its opposite.
 * @type {Map<string, {action: Action, hasFailed: boolean}>}
 */
const unconfirmed = new Map();

/**
 * @param {object} subject
 * @param {string} subject.route
 * @param {string} subject.name
 * @param {boolean} subject.isPaused
 * @param {string | undefined} subject.refusal
 * @param {string} [subject.noun] A word for the label.
 */
export function pauseButtons({ route, name, isPaused, refusal, noun }) {
  const { action, hasFailed } = unconfirmed.get(route) ?? { action: isPaused ? "resume" : "pause", hasFailed: false };
  const buttonFor = (/** @type {Action} */ chosen) => {
    const [verb, done] = WORDS[chosen];
    const act = () => perform(() => change(route, chosen).then(() => `${done} ${name}.`));
    return button(noun ? `${verb} ${noun}` : verb, act, { refusal });
  };
  return [hasFailed && buttonFor(action === "pause" ? "resume" : "pause"), buttonFor(action)];
}

/**
 * @param {string} route
 * @param {Action} action
 */
async function change(route, action) {
  unconfirmed.set(route, { action, hasFailed: false });
  try {
    await send("POST", `${route}/${action}`);
    unconfirmed.delete(route);
  } catch (error) {
    if (error instanceof Problem && error.isOutcomeUnknown) unconfirmed.set(route, { action, hasFailed: true });
    else unconfirmed.delete(route);
    throw error;
  }
}
