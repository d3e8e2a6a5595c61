// The choices that the browser remembers: the theme, and the time zone of all times.

import { redraw } from "./signals.js";

const THEME_KEY = "chronon.theme";
const ZONE_KEY = "chronon.zone";

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
let isUtc = localStorage.getItem(ZONE_KEY) === "utc";

export function isDark() {
  const theme = localStorage.getItem(THEME_KEY);
  return theme ? theme === "dark" : systemIsDark.matches;
}

/** Switches the theme. Switching to the system's theme follows the system again. */
export function toggleTheme() {
  if (isDark() !== systemIsDark.matches) localStorage.removeItem(THEME_KEY);
  else localStorage.setItem(THEME_KEY, isDark() ? "light" : "dark");
  applyTheme();
  redraw();
}

export function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem(THEME_KEY) ?? "system";
}

export function showsUtc() {
  return isUtc;
}

export function toggleZone() {
  isUtc = !isUtc;
  localStorage.setItem(ZONE_KEY, isUtc ? "utc" : "local");
  redraw();
}

/** Returns the IANA name of the zone in which times are shown and entered. */
export function zone() {
  return isUtc ? "UTC" : LOCAL_ZONE;
}

const LOCAL_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
