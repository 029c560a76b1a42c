// The page of an upload link: a drop area, what the link has left, and what became of each file.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { bytes, count, duration, plural, shown, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useStore, useTick, useTitle } from "../lib/state.js";
import { field } from "../ui/forms.js";
import { fileIcon, icon } from "../ui/icons.js";
import { badge, button, iconButton, meter, notice, pageHeader, userText } from "../ui/widgets.js";
import { isRefusal } from "./link.js";
import { cancel, enqueue, rate, retry, uploads } from "./sending.js";
import { expiry, summary } from "./terms.js";

/** @import { Upload } from "./sending.js" */

const WIDER_READERS = {
  anyone: "These files will be public: anyone can read what you send, without logging in.",
  all_users: "Every user of this server will be able to read what you send.",
  link_holders: "Anyone who has a share link to that folder will be able to read what you send.",
  chosen_users: "",
};
const MAX_ROWS = 100;
/** Which rows are shown first if there are too many. */
const URGENCY = ["sending", "failed", "waiting", "sent"];

/**
 * Takes what is dropped anywhere, which the browser would open in place of the page. Returns whether files hover.
 * @param {boolean} isOpen
 * @param {(files: File[], folders: File[]) => void} send
 */
function useDrop(isOpen, send) {
  const [isDragging, setDragging] = useState(false);
  useLayoutEffect(() => {
    const listening = new AbortController();
    /** @param {DragEvent} event */
    const handle = (event) => {
      if (!event.dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      setDragging(event.type === "dragover");
      if (event.type !== "drop" || !isOpen) return;
      const [files, folders] = /** @type {File[][]} */ ([[], []]);
      for (const item of event.dataTransfer.items) {
        const file = item.getAsFile();
        if (file) (item.webkitGetAsEntry()?.isDirectory ? folders : files).push(file);
      }
      send(files, folders);
    };
    for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"]))
      addEventListener(type, handle, { signal: listening.signal });
    return () => listening.abort();
  }, [isOpen]);
  return isDragging;
}

/** @param {Upload} upload */
function row(upload) {
  const { id, file, state, sent, error, mayRetry } = upload;
  const isOpen = state === "waiting" || state === "sending";
  const amount = state === "sending" ? `${bytes(sent)} of ${bytes(file.size)}` : bytes(file.size);
  return html`
    <li key=${id}>
      ${fileIcon(file.name)}
      <div>
        ${userText(file.name)}
        ${state === "failed" ? html`<small class="inbox-error">${error}</small>` : html`<small>${amount}</small>`}
      </div>
      ${state === "sent" && badge("Sent", "ok", "check")}${state === "waiting" && badge("Waiting")}
      ${state === "failed" && mayRetry && iconButton("refresh", `Send ${shown(file.name)} again`, () => retry([upload]))}
      ${isOpen && iconButton("close", `Cancel ${shown(file.name)}`, () => cancel(upload))}
    </li>`;
}

/** @param {Upload[]} all */
function progress(all) {
  const [sent, failed] = ["sent", "failed"].map((state) => all.filter((upload) => upload.state === state));
  const open = all.length - sent.length - failed.length;
  const counted = all.filter(({ state }) => state !== "failed");
  const [done, total, speed] = [sum(counted, ({ sent }) => sent), sum(counted, ({ file }) => file.size), rate()];
  const title = open
    ? `Sending ${count(sent.length + 1)} of ${count(counted.length)}`
    : summary(
        sent.length && `${plural(sent.length, "file")} sent`,
        failed.length && `${count(failed.length)} not sent`,
      );
  const pace = speed > 0 && `${bytes(speed)}/s · ${duration(((total - done) / speed) * 1000)} left`;
  const again = failed.filter(({ mayRetry }) => mayRetry);
  const rows =
    all.length > MAX_ROWS
      ? all.toSorted((one, other) => URGENCY.indexOf(one.state) - URGENCY.indexOf(other.state))
      : all;
  return html`
    <section class="card" aria-label="Your files">
      <header>
        <h2 aria-live="polite">${title}</h2>
        ${open > 0 && html`<span class="muted">${summary(`${bytes(done)} of ${bytes(total)}`, pace)}</span>`}
        ${!open && again.length > 1 && button("Send these again", () => retry(again))}
        ${open > 0 && meter("Progress", done, total)}
      </header>
      <ul class="inbox-files">${rows.slice(0, MAX_ROWS).map(row)}</ul>
      ${all.length > MAX_ROWS && html`<p class="padded muted">And ${count(all.length - MAX_ROWS)} more.</p>`}
    </section>`;
}

/** `ended` is the refusal with which the link has ended since. @param {{allowance: import("./link.js").Allowance, ended?: unknown}} props */
export function Inbox({ allowance, ended }) {
  const all = useStore(uploads);
  useTick();
  const sender = useRef(/** @type {HTMLInputElement | null} */ (null));
  const mayBegin = () => sender.current?.reportValidity() ?? true;
  /** @type {(files: File[], folders?: File[]) => void} */
  const send = (files, folders) => void (mayBegin() && enqueue(files, folders, sender.current?.value));
  const isDragging = useDrop(!ended, send);
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const title = allowance.title ?? "Send files";
  useTitle(shown(title));
  /** @param {{target: HTMLInputElement}} event */
  const onChange = ({ target }) => {
    send([...(target.files ?? [])]);
    target.value = "";
  };
  const left = `Room for ${plural(allowance.files_left, "more file")}, ${bytes(allowance.bytes_left)} in all`;
  const why = isRefusal(ended, "used_up") ? "This link is full" : "This link has ended";
  const area = html`
    <div class="empty inbox-area ${isDragging ? "hovered" : ""}">
      ${icon("upload")}<strong>Drop files here</strong>
      ${button("Choose files", () => mayBegin() && input.current?.click(), { kind: "primary" })}
      <p class="muted">${left}<small>${expiry(allowance)}</small></p>
      <input ref=${input} type="file" multiple hidden onChange=${onChange} />
    </div>`;
  const receiver = allowance.shared_by ? userText(allowance.shared_by) : "the person who gave you this link";
  const warning = allowance.readers && WIDER_READERS[allowance.readers];
  const about = html`Your files go to a folder of ${receiver}.${!warning && " Whoever has access to it can read them."}`;
  const nameField = {
    ref: sender,
    required: true,
    pattern: ".*[^\\s.].*",
    maxlength: 40,
    autocomplete: "name",
    autocapitalize: "words",
  };
  return html`
    <div class="inbox stack">
      ${pageHeader(userText(title), about)}${warning && notice("warn", warning)}
      ${allowance.asks_name && !ended && field("Your name", "sender", nameField, "It is put before the names of your files.")}
      ${ended ? notice("info", `${why}. To send more, ask the person who gave it to you for another one.`) : area}
      ${all.length > 0 && progress(all)}
    </div>`;
}
