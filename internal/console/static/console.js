// Live updates: fetches the page again whenever the console signals a change, and patches only the differences, so that
// focus, selection and expanded sections are kept.
"use strict";

const old = document.getElementById("old");
let source, fetching, again, pollTimer;

// Only a visible tab holds a connection, because browsers allow six per origin. A hidden tab polls, to keep the number of
// pairs that are down current in its title.
function listen() {
  clearInterval(pollTimer);
  if (document.hidden) {
    source?.close();
    source = undefined;
    pollTimer = setInterval(refresh, 60000);
  } else if (!source) {
    source = new EventSource("/changes");
    source.onmessage = refresh;
    source.onerror = () => {
      old.textContent = "The console is not responding: the data is stale.";
    };
  }
}

async function refresh() {
  if (fetching) {
    again = true;
    return;
  }
  fetching = true;
  const address = location.href;
  try {
    const response = await fetch(address);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (address === location.href && response.headers.get("Content-Type")?.startsWith("text/html")) {
      for (const part of ["nav", "#name", "#at", "#old", "#receipt", "#main"]) {
        patchElement(document.querySelector(part), page.querySelector(part));
      }
      document.title = page.title;
      document.querySelector("link[rel=icon]").href = page.querySelector("link[rel=icon]").href;
    }
  } catch {
    old.textContent = "The console is not responding: the data is stale.";
  }
  fetching = false;
  if (again) {
    again = false;
    refresh();
  }
}

// patchElement updates an element to match another, with as few changes as possible.
function patchElement(now, next) {
  if (now.isEqualNode(next) || now.hasAttribute("data-copied")) return;
  for (const { name } of [...now.attributes]) {
    if (!next.hasAttribute(name) && name !== "open") now.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (now.getAttribute(name) !== value) now.setAttribute(name, value);
  }
  if (now.tagName === "FORM") return; // the user may be typing
  const stay = new Set([...next.children].map((n) => n.id).filter(Boolean));
  let mine = now.firstChild;
  for (const child of [...next.childNodes]) {
    const same = child.id && [...now.children].find((n) => n.id === child.id);
    // Remove obsolete siblings first, because moving an element would lose its focus.
    while (same && mine && mine !== same && !stay.has(mine.id)) mine = drop(mine);
    if (same && mine !== same) {
      now.insertBefore(same, mine);
      patchElement(same, child);
    } else if (mine && mine.nodeName === child.nodeName && (mine.id || "") === (child.id || "")) {
      if (child.nodeType === Node.ELEMENT_NODE) patchElement(mine, child);
      else if (mine.data !== child.data) mine.data = child.data;
      mine = mine.nextSibling;
    } else now.insertBefore(child, mine);
  }
  while (mine) mine = drop(mine);
}

function drop(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

// The console formats all times. Only the browser knows its own zone, so the choices are completed here.
const zone = document.getElementById("zone");
for (const name of ["UTC", Intl.DateTimeFormat().resolvedOptions().timeZone]) {
  if (![...zone.options].some((o) => o.value === name)) zone.add(new Option(name));
}
zone.hidden = false;
zone.addEventListener("change", () => {
  const address = new URL(location.href);
  address.searchParams.set("tz", zone.value);
  location.replace(address);
});

// Copy a command. Browsers offer no clipboard API over plain HTTP, as on a node's dashboard; the selection works there.
document.addEventListener("click", async ({ target: button }) => {
  if (!button.matches(".command button")) return;
  const code = button.previousElementSibling;
  let copied = true;
  try {
    await navigator.clipboard.writeText(code.textContent);
  } catch {
    getSelection().selectAllChildren(code);
    copied = document.execCommand("copy");
  }
  button.dataset.copied = "";
  button.textContent = copied ? "Copied" : "Press Ctrl+C";
  setTimeout(() => {
    delete button.dataset.copied;
    button.textContent = "Copy";
  }, 2000);
});

// Search as the user types.
const form = document.querySelector("form.search");
let searchTimer;
form?.addEventListener("input", () => {
  clearTimeout(searchTimer);
  searchTimer = setTimeout(() => {
    history.replaceState(null, "", form.action + "?" + new URLSearchParams(new FormData(form)));
    refresh();
  }, 100);
});

// A confirmation page gets no live updates, and its form is submitted only once.
const confirmForm = document.querySelector("form.confirm");
confirmForm?.addEventListener("submit", () => {
  confirmForm.querySelector("button").disabled = true;
});
if (!confirmForm) {
  document.addEventListener("visibilitychange", listen);
  listen();
}
