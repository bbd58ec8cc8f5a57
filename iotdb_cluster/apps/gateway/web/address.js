// The address holds the state of a page, as in #data?series=root.plant.press.load&from=now-1h&to=now.
// So a view survives a reload, can be shared, and the Back button undoes a step.

import { user } from "./api.js";

const parts = () => /^#?([^?]*)\??(.*)/s.exec(location.hash);
export const pageName = () => parts()[1];
export const parameters = () => new URLSearchParams(parts()[2]);

// `pairs` are [name, value]; those without a value are left out.
export function address(page, pairs) {
  const text = String(new URLSearchParams(pairs.filter(([, value]) => value))).replaceAll("%3A", ":");
  return text ? `#${page}?${text}` : `#${page}`;
}

// Puts the state into the address, and into the page's link in the header. `isStep` adds an entry to the history.
export function remember(page, pairs, isStep = false) {
  const hash = address(page, pairs);
  if (hash !== location.hash) history[isStep ? "pushState" : "replaceState"]({ user: user() }, "", hash);
  document.querySelector(`[data-page=${page}]`)?.setAttribute("href", hash);
}

// Marks the current entry of the history as the user's. An entry of another user loses its state, because a page cannot
// delete the entries to which the Back button leads. An entry without a user comes from a link.
export function claimAddress() {
  const owner = history.state?.user ?? user();
  history.replaceState({ user: user() }, "", owner === user() ? location.href : `#${pageName()}`);
}
