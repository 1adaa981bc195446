// Everything here is a convenience: without it, every page can be read, filtered and answered.
const findAll = (selector, root = document) => [...root.querySelectorAll(selector)];
const SILENCE_MS = 45_000; // the daemon sends an event every 15 s, or a little later if many pages are open
const RETRY_MS = 3000;

// Ages count from the daemon's clock, so a wrong clock in the browser changes nothing.
let clockOffsetMs = Date.parse(document.body.dataset.now) - Date.now();

function formatSeconds(seconds) {
  const [minutes, hours, days] = [60, 3600, 86400].map(unit => Math.floor(seconds / unit));
  if (!minutes) return `${seconds} s`;
  if (!hours) return `${minutes} min` + (minutes < 10 && seconds % 60 ? ` ${seconds % 60} s` : "");
  return days ? `${days} d ${hours % 24} h` : `${hours} h ${minutes % 60} min`;
}

function updateAges() {
  for (const time of findAll("time[data-ago], time[data-left]")) {
    const age = (Date.now() + clockOffsetMs - Date.parse(time.dateTime)) / 1000;
    const text = formatSeconds(Math.max(0, Math.floor("ago" in time.dataset ? age : -age)));
    if (time.textContent !== text) time.textContent = text;
  }
}

// A part is left alone while somebody types or selects in it, unless its `data-live` names another subject now.
function isInUse(part) {
  const selection = getSelection();
  const fields = findAll("input:not([type=hidden]), textarea, select", part);
  return fields.some(field => field === document.activeElement || field.value !== (field.defaultValue ?? field.value))
    || (!selection.isCollapsed && part.contains(selection.anchorNode))
    || part.querySelector(":active, [aria-busy=true]");
}

// Replace a part, and keep what the person has opened and where the focus is.
function replacePart(oldPart, newPart) {
  const FOCUSABLE = "a, button, summary, [tabindex]";
  const identify = element => [
    element.closest("[id]").id, element.getAttribute("href"), element.form?.getAttribute("action"),
    element.closest("tr")?.querySelector("th")?.textContent,
    element.dataset.command ?? element.ariaLabel ?? element.textContent,
  ].join();
  const isSameSubject = oldPart.dataset.live === newPart.dataset.live;
  const wasOpen = new Map(findAll("summary", oldPart).map(each => [identify(each), each.parentNode.open]));
  const focused = oldPart.contains(document.activeElement) && identify(document.activeElement);
  addCopyButtons(newPart);
  oldPart.replaceWith(newPart);
  if (!isSameSubject) return;
  for (const each of findAll("summary", newPart)) each.parentNode.open = wasOpen.get(identify(each)) ?? each.parentNode.open;
  if (focused) findAll(FOCUSABLE, newPart).find(each => identify(each) === focused)?.focus({ preventScroll: true });
}

// The markup of each part as the daemon has sent it, without the ages that this script keeps up to date.
const describePart = part => part.outerHTML.replace(/( data-(?:ago|left)="">)[^<]*/g, "$1");
const sentParts = new WeakMap(findAll("[data-live]").map(part => [part, describePart(part)]));

function applyPage(page) {
  clockOffsetMs = Date.parse(page.body.dataset.now) - Date.now();
  const oldState = document.querySelector(".verdict .word")?.textContent;
  for (const newPart of findAll("[data-live]", page)) {
    const oldPart = document.getElementById(newPart.id);
    sentParts.set(newPart, describePart(newPart));
    if (!oldPart || sentParts.get(oldPart) === sentParts.get(newPart)) continue;
    if (oldPart.dataset.live !== newPart.dataset.live || !isInUse(oldPart)) replacePart(oldPart, newPart);
  }
  document.title = page.title;
  document.querySelector("#outdated time").dateTime = page.body.dataset.now;
  const newState = document.querySelector(".verdict .word")?.textContent;
  if (newState !== oldState) document.getElementById("announcement").textContent = newState ?? "";
  if (document.body.dataset.of !== page.body.dataset.of) {
    document.body.dataset.of = page.body.dataset.of;
    listen();
  }
}

// A page that cannot be fetched says so. Otherwise it would show OK beside a daemon that has ended.
function showOutdated(reason) {
  document.querySelector("#outdated .reason").textContent = reason;
  document.getElementById("outdated").hidden = !reason;
}

let isFetching = false, isFetchDue = false;
async function refresh() {
  isFetchDue = isFetching;
  if (isFetching) return;
  isFetching = true;
  try {
    const options = { headers: { "X-Quorate-Refresh": "1" }, signal: AbortSignal.timeout(SILENCE_MS / 3) };
    const answer = await fetch(location.href, options);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if (answer.ok) applyPage(page);
    showOutdated(answer.ok ? "" : page.getElementById("error")?.textContent ?? `The answer has the status ${answer.status}.`);
  } catch {
    showOutdated("The daemon does not answer.");
  }
  isFetching = false;
  if (isFetchDue) refresh();
}

// Only a visible tab listens, because a browser opens at most six connections to a server.
let events, reconnectTimer;
function listen() {
  events?.close();
  clearTimeout(reconnectTimer);
  if (document.hidden || !document.body.dataset.of) return;
  const reconnectAfter = delayMs => {
    clearTimeout(reconnectTimer);
    reconnectTimer = setTimeout(() => { refresh(); listen(); }, delayMs);
  };
  events = new EventSource(`/events?of=${encodeURIComponent(document.body.dataset.of)}`);
  events.addEventListener("changed", () => { refresh(); reconnectAfter(SILENCE_MS); });
  events.addEventListener("error", () => { events.close(); reconnectAfter(RETRY_MS); });
  reconnectAfter(SILENCE_MS);
}

// A filter is the same page with another address.
let filterTimer;
function applyFilter(event) {
  const form = event.target.closest("form[role=search]");
  if (!form) return;
  clearTimeout(filterTimer);
  filterTimer = setTimeout(() => {
    history.replaceState(null, "", `?${new URLSearchParams([...new FormData(form)].filter(([, value]) => value))}`);
    refresh();
  }, 200);
}

function addCopyButtons(root) {
  for (const command of findAll(".cmd:not(:has(button))", root)) {
    const code = command.firstElementChild, button = document.createElement("button");
    const setLabel = word => Object.assign(button, { textContent: word, ariaLabel: `${word} ${code.textContent}` });
    button.type = "button";
    button.dataset.command = code.textContent;
    setLabel("Copy");
    button.addEventListener("click", async () => {
      try {
        await navigator.clipboard.writeText(code.textContent);
        setLabel("Copied");
        setTimeout(() => setLabel("Copy"), 1500);
      } catch {
        getSelection().selectAllChildren(code);
      }
    });
    command.append(button);
  }
}

addCopyButtons(document);
setInterval(updateAges, 1000);
document.addEventListener("input", applyFilter);
document.addEventListener("visibilitychange", listen);
listen();
