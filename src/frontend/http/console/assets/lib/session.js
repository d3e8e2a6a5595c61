// The token, the caller's identity and the cluster's time.

const TOKEN_KEY = "chronon.token";

/** @type {Api.Me | undefined} */
let caller;
let clockOffsetMs = 0;

/** Returns the token. It belongs to this tab, and ends with it. */
export function token() {
  return sessionStorage.getItem(TOKEN_KEY);
}

/** @param {string} secret */
export function setToken(secret) {
  sessionStorage.setItem(TOKEN_KEY, secret);
}

export function endSession() {
  sessionStorage.removeItem(TOKEN_KEY);
  caller = undefined;
}

/** Returns the last answer of `/v1/me`. */
export function me() {
  return caller;
}

/** @param {Api.Me} answer */
export function setMe(answer) {
  caller = answer;
  clockOffsetMs = Date.parse(answer.time) - Date.now();
}

/** Returns the cluster's time, which is far from the browser's after an advance. */
export function now() {
  return Date.now() + clockOffsetMs;
}
