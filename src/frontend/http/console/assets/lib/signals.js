// Lets any module ask the main loop for an update.

export const signals = new EventTarget();

/** Draws the page again from the data that is loaded. */
export function redraw() {
  signals.dispatchEvent(new Event("redraw"));
}

/** Loads the page's data now. */
export function refresh() {
  signals.dispatchEvent(new Event("refresh"));
}
