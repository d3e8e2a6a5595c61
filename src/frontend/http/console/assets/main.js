// The main loop: routes to a page, polls its data, and draws it.
//
// One poll runs at a time, and none while the tab is hidden. A temporary failure keeps the last
// data on the screen, marked as stale. Data that lacks partitions is marked as partial.

import { Problem, endsWithin, get, takeCharactersRead } from "./lib/api.js";
import { isPartial, leftOut, setMissingPartitions } from "./lib/coverage.js";
import { h, render } from "./lib/dom.js";
import { applyTheme } from "./lib/preferences.js";
import { pageName } from "./lib/router.js";
import { clearSamples, sampleInBackground } from "./lib/samples.js";
import { endSession, me, setMe, token } from "./lib/session.js";
import { signals } from "./lib/signals.js";
import { login } from "./pages/login.js";
import { route } from "./routes.js";
import { closeDialogs } from "./ui/actions.js";
import { failure, partialNotice, staleNotice } from "./ui/failure.js";
import { shell } from "./ui/shell.js";

const INTERVAL_MS = 2_000;
const RETRY_MS = 2_000;
const SLOW_MS = 2_000;
const IDENTITY_PATIENCE_MS = 500;
/** Polls slow down to this many characters a millisecond, so that large payloads cost little. */
const READ_RATE_MAX = 200;
const READ_DELAY_MS_MAX = 60_000;

const app = /** @type {HTMLElement} */ (document.getElementById("app"));

let current = route();
let currentName = pageName();
/** @type {View | undefined} */
let view;
/** True while `view` belongs to the previous parameters of the same page. */
let isOutdated = false;
let loadedAt = 0;
/** @type {unknown} */
let error;
/** @type {View | undefined} */
let loginView;
let polling = new AbortController();
/** @type {number | undefined} */
let waitingSince;
let timer = 0;

function navigate() {
  closeDialogs();
  const isSamePage = pageName() === currentName;
  [current, currentName] = [route(), pageName()];
  [view, isOutdated, error] = [isSamePage ? view : undefined, true, undefined];
  draw();
  if (!isSamePage) {
    document.querySelector("main")?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }
  poll();
}

function stopPolling() {
  clearTimeout(timer);
  polling.abort();
}

async function poll() {
  stopPolling();
  if (document.hidden) return;
  polling = new AbortController();
  const { signal } = polling;
  waitingSince = Date.now();
  try {
    await identify(signal);
    const loaded = await current.page.load(signal);
    if (signal.aborted) return;
    [view, isOutdated, loadedAt, error] = [loaded, false, Date.now(), undefined];
    loginView = undefined;
    setMissingPartitions(leftOut(signal));
    if (me()) sampleInBackground(signal);
  } catch (caught) {
    if (signal.aborted) return;
    if (caught instanceof Problem && caught.code === "unauthenticated") return askForToken(caught);
    if (!(caught instanceof Problem)) reportError(caught);
    const isTemporary = caught instanceof Problem && caught.isTemporary;
    if (isOutdated || !isTemporary || current.page.mustBeCurrent) view = undefined;
    error = caught;
  }
  waitingSince = undefined;
  const wait = error instanceof Problem ? Math.max(RETRY_MS, error.retryAfterMs) : current.page.intervalMs;
  const readDelay = Math.min(takeCharactersRead() / READ_RATE_MAX, READ_DELAY_MS_MAX);
  timer = setTimeout(poll, Math.max(wait ?? INTERVAL_MS, readDelay));
  draw();
}

/** @param {AbortSignal} signal */
async function identify(signal) {
  const request = get("v1/me", signal).then((answer) => {
    setMe(answer);
    loginView = undefined;
  });
  if (!current.page.worksWithoutQuorum) return request;
  // A node without a quorum cannot name its caller, but still reports the cluster's state.
  if (!(await endsWithin(request, IDENTITY_PATIENCE_MS))) return;
  try {
    await request;
  } catch (caught) {
    if (!(caught instanceof Problem && caught.code === "unavailable")) throw caught;
  }
}

/** @param {Problem} problem */
function askForToken(problem) {
  const hadToken = token() !== null;
  if (hadToken || !loginView) loginView = login(hadToken ? problem.message : undefined);
  endSession();
  clearSamples();
  [current, view, error] = [route(), undefined, undefined];
  closeDialogs();
  draw();
  document.querySelector("input")?.focus();
}

function draw() {
  document.title = `${loginView ? "Log in" : current.page.title} · Chronon`;
  const isStale = error instanceof Problem && error.isTemporary;
  const isSlow = waitingSince !== undefined && Date.now() - waitingSince > SLOW_MS;
  if (loginView || !(me() || view || isStale || isSlow)) {
    render(app, h("main.gate", {}, error ? failure(error) : loginView?.()));
    return;
  }
  const lacksPartitions = view !== undefined && isPartial();
  const connection = isStale ? "stale" : isSlow ? "slow" : lacksPartitions ? "partial" : "live";
  const content = view ? view(connection) : error ? failure(error) : h("p.loading", {}, "Loading…");
  render(app, shell(current.section, connection, [
    view && error instanceof Problem && staleNotice(error, loadedAt),
    lacksPartitions && partialNotice(),
    h(isStale && view ? "div.page.stale" : "div.page", { "data-key": view ? currentName : "" }, content),
  ]));
}

applyTheme();
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", poll);
signals.addEventListener("refresh", poll);
signals.addEventListener("redraw", draw);
// Clocks and countdowns move between polls.
setInterval(() => document.hidden || draw(), 1000);
poll();
