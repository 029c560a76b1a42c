// The page of a share link, for people without an account: a folder, a file, a place to send files to, or why there is nothing.
import { h, render } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";
import { rememberScrolling, restoreScrolling } from "../lib/scroll.js";
import { reloadViews, useLoad, useStore, useTitle } from "../lib/state.js";
import { field, form } from "../ui/forms.js";
import { icon } from "../ui/icons.js";
import { lazy } from "../ui/lazy.js";
import "../ui/single-clicks.js";
import { button, notice, skeleton } from "../ui/widgets.js";
import { isRefusal, Refusal, readPart, unlock } from "./link.js";
import { follow, hrefOf, place } from "./place.js";

/** @import { Children } from "../lib/html.js" */

const LOGO = new URL("../logo.svg", import.meta.url).href;

const SharedFolder = lazy(async () => (await import("./folder.js")).SharedFolder);
const SharedFile = lazy(async () => (await import("./file.js")).SharedFile);
const Inbox = lazy(async () => (await import("./inbox.js")).Inbox);

/** Why the server has refused the navigation to this page, until the visitor does something about it. */
let refusal = JSON.parse(document.getElementById("refusal")?.textContent ?? "null");
addEventListener("popstate", () => {
  if (!refusal) return;
  refusal = null;
  reloadViews();
});

/** @param {{symbol: import("../ui/icons.js").IconName, title: string, text: string, action: Children}} props */
function Message({ symbol, title, text, action }) {
  useTitle(title);
  return html`<div class="card visit-message stack">${icon(symbol)}<h1>${title}</h1><p class="muted">${text}</p>${action}</div>`;
}

function passwordForm() {
  /** @param {Record<string, string>} values */
  const submit = async ({ password }) => {
    await unlock(password).catch((error) => {
      if (isRefusal(error, "wrong_password")) throw new Error("This password is wrong.");
      throw isRefusal(error, "busy") ? new Error("There were too many tries. Wait a minute, and try again.") : error;
    });
    refusal = null;
    if (place.value.isDownload) location.reload();
  };
  const attributes = { type: "password", required: true, autofocus: true, autocomplete: "current-password" };
  const action = form({ action: "Open", fields: field("Password", "password", attributes), submit });
  const text = "The person who gave you the link knows it.";
  return h(Message, { symbol: "lock", title: "This link needs a password", text, action });
}

/** @param {unknown} error */
function failure(error) {
  const { folder } = place.value;
  const { title, detail: text } =
    error instanceof Refusal ? error : { title: "This does not work now", detail: errorText(error) };
  /** @type {(path: string, label: string) => Children} */
  const back = (path, label) => html`<a class="button" href=${hrefOf(path)} onClick=${follow}>${label}</a>`;
  if (isRefusal(error, "too_many_files"))
    return h(Message, { symbol: "zip", title, text, action: back(folder, "Back to the folder") });
  if (isRefusal(error, "not_found", "used_up")) {
    const isDeeper = isRefusal(error, "not_found") && (folder || place.value.isDownload);
    return h(Message, { symbol: "link", title, text, action: isDeeper && back("", "Go to the start of the link") });
  }
  return h(Message, { symbol: "alert", title, text, action: button("Try again", () => location.reload()) });
}

/** @param {import("../lib/state.js").Loaded<Awaited<ReturnType<typeof readPart>>>} loaded */
function content({ data, error }) {
  if (isRefusal(error, "needs_password", "wrong_password")) return passwordForm();
  const hasEnded = isRefusal(error, "not_found", "used_up");
  // The visitor must still see which files have arrived.
  if (data?.kind === "upload") return h(Inbox, { allowance: data, ended: hasEnded ? error : undefined });
  if (error && (hasEnded || !data)) return failure(error);
  if (!data) return skeleton();
  return [
    error ? notice("warn", errorText(error), button("Try again", reloadViews)) : null,
    data.kind === "file" ? h(SharedFile, { facts: data }) : h(SharedFolder, { facts: data }),
  ];
}

function App() {
  const { folder, from } = useStore(place);
  const loaded = useLoad(
    (signal) => (refusal ? Promise.reject(new Refusal(refusal)) : readPart(folder, from, signal)),
    [folder, from],
  );
  useLayoutEffect(() => {
    if (history.state?.isPushed) document.querySelector("main")?.focus({ preventScroll: true });
    return restoreScrolling();
  }, [folder, from]);
  return html`
    <header class="visit-bar"><span class="brand"><img src=${LOGO} alt="" width="24" height="24" />Distribute</span></header>
    <main class="visit stack" tabindex="-1">${content(loaded)}</main>`;
}

rememberScrolling();
render(h(App, null), document.body);
