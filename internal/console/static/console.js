// Keeps a page as new as the console is: it asks for the page again whenever the console says that something has
// changed, and changes only what differs, so that focus, selection and open parts stay.
"use strict";

const old = document.getElementById("old");
let source, asking, again, glance;

// Only a tab that is seen holds a connection: browsers allow six to one address. Another one looks now and then, because
// its title says how many pairs are down.
function listen() {
  clearInterval(glance);
  if (document.hidden) {
    source?.close();
    source = undefined;
    glance = setInterval(refresh, 60000);
  } else if (!source) {
    source = new EventSource("/changes");
    source.onmessage = refresh;
    source.onerror = () => {
      old.textContent = "The console does not answer: what is shown is old.";
    };
  }
}

async function refresh() {
  if (asking) {
    again = true;
    return;
  }
  asking = true;
  const address = location.href;
  try {
    const answer = await fetch(address);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if (address === location.href && answer.headers.get("Content-Type")?.startsWith("text/html")) {
      for (const part of ["nav", "#at", "#old", "#main"]) {
        renew(document.querySelector(part), page.querySelector(part));
      }
      document.title = page.title;
      document.querySelector("link[rel=icon]").href = page.querySelector("link[rel=icon]").href;
    }
  } catch {
    old.textContent = "The console does not answer: what is shown is old.";
  }
  asking = false;
  if (again) {
    again = false;
    refresh();
  }
}

// renew makes one element like another, by as few changes as it can.
function renew(now, next) {
  if (now.isEqualNode(next)) return;
  for (const { name } of [...now.attributes]) {
    if (!next.hasAttribute(name) && name !== "open") now.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (now.getAttribute(name) !== value) now.setAttribute(name, value);
  }
  if (now.tagName === "FORM") return; // somebody may be typing there
  const stay = new Set([...next.children].map((n) => n.id).filter(Boolean));
  let mine = now.firstChild;
  for (const child of [...next.childNodes]) {
    const same = child.id && [...now.children].find((n) => n.id === child.id);
    // What stood before it and is gone makes room: an element that is moved would lose its focus.
    while (same && mine && mine !== same && !stay.has(mine.id)) mine = drop(mine);
    if (same && mine !== same) {
      now.insertBefore(same, mine);
      renew(same, child);
    } else if (mine && mine.nodeName === child.nodeName && (mine.id || "") === (child.id || "")) {
      if (child.nodeType === Node.ELEMENT_NODE) renew(mine, child);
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

// A list is searched while somebody types.
const form = document.querySelector("form.search");
let typed;
form?.addEventListener("input", () => {
  clearTimeout(typed);
  typed = setTimeout(() => {
    history.replaceState(null, "", form.action + "?" + new URLSearchParams(new FormData(form)));
    refresh();
  }, 100);
});

// A form that is being filled in is not changed behind its reader's back, and is sent once.
const sure = document.querySelector("form.confirm");
sure?.addEventListener("submit", () => {
  sure.querySelector("button").disabled = true;
});
if (!sure) {
  document.addEventListener("visibilitychange", listen);
  listen();
}
