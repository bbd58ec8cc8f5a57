// The frame of the console: login, pages, theme.

import { claimAddress, pageName } from "./address.js";
import { adminPage } from "./admin.js";
import { checkLogin, isLoginNeeded, logIn, logOut, user } from "./api.js";
import { clusterPage, watchCluster } from "./cluster.js";
import { dataPage } from "./data.js";
import { h, icon, loading } from "./dom.js";
import { forgetImport, importPage, mayStopImport } from "./import.js";
import { forgetScript, mayStopScript, sqlPage } from "./sql.js";
import { closeStorage, isStorageOpen, openStorage } from "./storage.js";
import { forgetTree } from "./tree.js";

// A page gets its element, and a signal that aborts when the user leaves it.
const PAGES = { data: ["Data", dataPage], sql: ["SQL", sqlPage], import: ["Import", importPage], cluster: ["Cluster", clusterPage], admin: ["Admin", adminPage] };
const LOGIN_ENDED = "Log in again: your session has ended, or the password was changed.";
let frame = new AbortController();
let page = new AbortController();

// -- theme

const dark = matchMedia("(prefers-color-scheme: dark)");
function setTheme(theme) {
  document.documentElement.dataset.theme = theme ?? (dark.matches ? "dark" : "light");
  dispatchEvent(new Event("theme"));
}
dark.addEventListener("change", () => setTheme(localStorage.getItem("theme")));
function toggleTheme() {
  const theme = document.documentElement.dataset.theme === "dark" ? "light" : "dark";
  localStorage.setItem("theme", theme);
  setTheme(theme);
}

// -- login

function showLogin(message = "") {
  page.abort();
  frame.abort();
  claimAddress();
  document.title = "iotdb-cluster";
  const name = h("input", { id: "user", autocomplete: "username", value: "root", required: true });
  const password = h("input", { id: "password", type: "password", autocomplete: "current-password" });
  const problem = h("p", { class: "problem", role: "alert" }, message);
  const button = h("button", { class: "primary", type: "submit" }, "Log in");
  const submit = async (event) => {
    event.preventDefault();
    button.disabled = true;
    problem.textContent = "";
    try {
      await enter(name.value, password.value);
    } catch (error) {
      problem.textContent = error.message.replace("WRONG_LOGIN_PASSWORD: ", "");
      password.select();
    } finally {
      button.disabled = false;
    }
  };
  document.body.replaceChildren(
    h("main", { class: "login" },
      h("form", { class: "card", onsubmit: submit },
        h("img", { src: "icon.svg", alt: "", width: 44, height: 44 }),
        h("h1", {}, "iotdb-cluster"),
        h("label", { htmlFor: "user" }, "User"), name,
        h("label", { htmlFor: "password" }, "Password"), password,
        problem, button)));
  password.focus();
}

async function enter(name, password) {
  await logIn(name, password);
  openStorage();
  showFrame();
}

// Shows the login form. Another user may log in next, so the tab keeps nothing in view.
function leave(reason = "") {
  const stopped = forgetImport() ? "An import has stopped before the end of its file. Import the file again to add the rest." : "";
  const stoppedScript = forgetScript();
  forgetTree();
  logOut();
  showLogin([reason, stopped, stoppedScript].filter(Boolean).join(" "));
}

function logOutOfAllTabs() {
  if (!mayStopImport() || !mayStopScript()) return;
  closeStorage(localStorage, sessionStorage);
  leave();
}

function followOtherTabs() {
  if (isStorageOpen()) return;
  // The user may have logged in again since then, and what that login has stored must stay.
  closeStorage(sessionStorage);
  leave("You have logged out in another tab.");
}

// -- pages

function showFrame() {
  const links = Object.entries(PAGES).map(([page, [title]]) => h("a", { href: `#${page}`, "data-page": page }, icon(page), h("span", {}, title)));
  const health = h("a", { class: "health", href: "#cluster" }, h("i", { class: "lamp" }), h("span", {}, "checking …"));
  document.body.replaceChildren(
    h("header", {},
      h("a", { class: "brand", href: "#data", "aria-label": "iotdb-cluster" }, h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }), h("b", {}, "iotdb-cluster")),
      h("nav", { "aria-label": "Pages" }, links),
      h("div", { class: "tools" },
        health,
        h("button", { class: "quiet", title: "Light or dark", "aria-label": "Light or dark", onclick: toggleTheme }, icon("theme")),
        h("button", { class: "quiet", title: `Log out ${user()}`, "aria-label": "Log out", onclick: logOutOfAllTabs }, icon("leave")))),
    h("main", { id: "page" }));
  frame = new AbortController();
  watchCluster(health, frame.signal);
  showPage();
}

function showPage() {
  claimAddress();
  const place = document.getElementById("page");
  const chosen = Object.hasOwn(PAGES, pageName()) ? pageName() : "data";
  // A page that is open follows the address itself.
  if (!place || place.classList.contains(chosen)) return;
  document.querySelectorAll("[data-page]").forEach((link) => {
    if (link.dataset.page === chosen) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  });
  page.abort();
  page = new AbortController();
  place.className = chosen;
  place.replaceChildren();
  document.title = `${PAGES[chosen][0]} – iotdb-cluster`;
  PAGES[chosen][1](place, page.signal);
}

// -- start

addEventListener("hashchange", showPage);
addEventListener("login-refused", () => leave(LOGIN_ENDED));
// A page that the Back button brings out of the browser's cache has missed the events of the storage.
for (const name of ["storage", "pageshow"]) addEventListener(name, () => document.getElementById("page") && followOtherTabs());
setTheme(localStorage.getItem("theme"));
document.body.replaceChildren(h("main", { class: "login" }, loading("Connecting")));
if (user() && !isStorageOpen()) {
  followOtherTabs();
} else if (user()) {
  // The password may have changed since the last visit, so check the saved login first.
  checkLogin().then(showFrame, (error) => (error.status === 401 ? leave(LOGIN_ENDED) : showFrame()));
} else {
  // A new installation still has the default password. Then the console opens without the login form.
  // The console asks before it tries that password, because each wrong try would count as a failed login.
  isLoginNeeded()
    .then((isNeeded) => (isNeeded ? showLogin() : enter("root", "root")))
    .catch((error) => showLogin(error.status === 401 ? "" : error.message));
}
