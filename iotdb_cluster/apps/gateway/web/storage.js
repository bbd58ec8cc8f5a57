// What the browser keeps for the user who is logged in, such as the draft and the last chart. Each user has their own.

import { user } from "./api.js";

// What the last user had at the logout. It comes back if that user is the next to log in on this page.
let shelf = [];

// Several clusters may lie below the paths of one proxy.
const prefix = () => JSON.stringify([location.pathname, user()]);

// `localStorage` is for all tabs, and `sessionStorage` for this one. Both return null for what they lack.
export const stored = (name, storage = localStorage) => JSON.parse(storage.getItem(prefix() + name));
export const store = (name, value, storage = localStorage) => storage.setItem(prefix() + name, JSON.stringify(value));

// Marks the user as logged in for all tabs, and gives back what `closeStorage` has taken.
export function openStorage() {
  for (const [storage, key, value] of shelf.splice(0)) {
    if (key.startsWith(prefix()) && storage.getItem(key) === null) storage.setItem(key, value);
  }
  const login = stored("login") ?? crypto.getRandomValues(new Uint32Array(2)).join("-");
  [localStorage, sessionStorage].forEach((storage) => store("login", login, storage));
}

// Removes what these storages have of the user. With `localStorage`, that ends the login in all tabs, even in closed ones.
export function closeStorage(...storages) {
  const entries = storages.flatMap((storage) => Object.entries(storage).map((entry) => [storage, ...entry]));
  const own = entries.filter(([, key]) => key.startsWith(prefix()));
  own.forEach(([storage, key]) => storage.removeItem(key));
  shelf = own.filter(([, key]) => key !== `${prefix()}login`);
}

// False if the user has logged out in another tab.
export const isStorageOpen = () => stored("login") !== null && stored("login") === stored("login", sessionStorage);

// Earlier releases stored these for all users together.
for (const key of ["sql", "sql-draft", "sql-history", `last-view ${location.pathname}`]) localStorage.removeItem(key);
