// The frame of the console: login, pages, theme.

import { pageName } from "./address.js";
import { adminPage } from "./admin.js";
import { checkLogin, isLoginNeeded, logIn, logOut, user } from "./api.js";
import { clusterPage, watchCluster } from "./cluster.js";
import { dataPage, forgetView } from "./data.js";
import { h, icon, loading } from "./dom.js";
import { forgetImport, importPage } from "./import.js";
import { forgetStatements, sqlPage } from "./sql.js";
import { forgetTree } from "./tree.js";

// A page gets its element, and a signal that aborts when the user leaves it.
const PAGES = { data: ["Data", dataPage], sql: ["SQL", sqlPage], import: ["Import", importPage], cluster: ["Cluster", clusterPage], admin: ["Admin", adminPage] };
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
  const name = h("input", { id: "user", autocomplete: "username", value: user() ?? "root", required: true });
  const password = h("input", { id: "password", type: "password", autocomplete: "current-password" });
  const problem = h("p", { class: "problem", role: "alert" }, message);
  const button = h("button", { class: "primary", type: "submit" }, "Log in");
  const submit = async (event) => {
    event.preventDefault();
    button.disabled = true;
    problem.textContent = "";
    try {
      await logIn(name.value, password.value);
      showFrame();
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

// Another user may log in next.
function leave(message) {
  forgetImport();
  logOut();
  forgetStatements();
  forgetTree();
  forgetView();
  history.replaceState(null, "", `#${pageName()}`);
  showLogin(message);
}

// -- pages

function showFrame() {
  const links = Object.entries(PAGES).map(([page, [title]]) => h("a", { href: `#${page}`, "data-page": page }, icon(page), h("span", {}, title)));
  const health = h("a", { class: "health", href: "#cluster" }, h("i", { class: "lamp" }), h("span", {}, "checking …"));
  document.body.replaceChildren(
    h("header", {},
      h("a", { class: "brand", href: "#data" }, h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }), h("b", {}, "iotdb-cluster")),
      h("nav", { "aria-label": "Pages" }, links),
      h("div", { class: "tools" },
        health,
        h("button", { class: "quiet", title: "Light or dark", "aria-label": "Light or dark", onclick: toggleTheme }, icon("theme")),
        h("button", { class: "quiet", title: `Log out ${user()}`, "aria-label": "Log out", onclick: () => leave() }, icon("leave")))),
    h("main", { id: "page" }));
  frame = new AbortController();
  watchCluster(health, frame.signal);
  showPage();
}

function showPage() {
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
addEventListener("logged-out", () => leave("Log in again: your session has ended, or the password was changed."));
setTheme(localStorage.getItem("theme"));
document.body.replaceChildren(h("main", { class: "login" }, loading("Connecting")));
if (user()) {
  // The password may have changed since the last visit, so check the saved login first.
  checkLogin().then(showFrame, (error) => (error.status === 401 ? showLogin() : showFrame()));
} else {
  // A new installation still has the default password. Then the console opens without the login form.
  // The console asks before it tries that password, because each wrong try would count as a failed login.
  isLoginNeeded()
    .then((isNeeded) => (isNeeded ? showLogin() : logIn("root", "root").then(showFrame)))
    .catch((error) => showLogin(error.status === 401 ? "" : error.message));
}
