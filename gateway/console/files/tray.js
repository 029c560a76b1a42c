// What the user sees of uploads: those of this tab, and those that were left unfinished.
import { h } from "preact";
import { account, call } from "../lib/api.js";
import { bytes, date, duration, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, keyOf, nameOf, parentOf } from "../lib/route.js";
import { useLoad, useStore, useTick } from "../lib/state.js";
import { closeDialog, openDialog, report } from "../ui/overlays.js";
import { button, iconButton, meter, notice, userText } from "../ui/widgets.js";
import { termsOf } from "./operations/lookup.js";
import { problemList } from "./operations/problems.js";
import { trayTitle } from "./operations/title.js";
import { isFailing, isPaused, resumeKey } from "./transfer.js";
import { clearUploads, enqueue, pauseUploads, resolveConflicts, uploads } from "./uploads.js";

const MAX_SHOWN = 5;

function Progress() {
  const { sentBytes, totalBytes, rate } = uploads.value;
  useTick();
  const isCutOff = isFailing() && !isPaused();
  const speed = isPaused() || isCutOff ? 0 : rate.bytesPerSecond(performance.now());
  const leftMs = Math.max(1000, ((totalBytes - sentBytes) / speed) * 1000);
  return html`
    ${meter("Uploaded", sentBytes, totalBytes)}
    <small class="upload-figures">
      ${bytes(sentBytes)} of ${bytes(totalBytes)}${speed > 0 && ` · ${bytes(speed)}/s · ${duration(leftMs)} left`}
      ${isCutOff && " · The server cannot take it now. Trying again…"}
    </small>`;
}

/** Replace is offered only together with what it means in their buckets. */
function Conflicts() {
  const { conflicts } = uploads.value;
  const folders = [...new Map(conflicts.map(({ path }) => [bucketOf(path), parentOf(path)]))];
  const buckets = folders.map(([bucket]) => bucket);
  const { data } = useLoad(() => Promise.all(folders.map(([, folder]) => termsOf(folder))), buckets);
  const terms = data?.find(({ isFinal }) => isFinal) ?? data?.[0];
  return problemList(
    "warn",
    "already there",
    conflicts,
    terms && html`<p>${terms.onReplace}</p>`,
    button("Keep both", () => resolveConflicts("both")),
    button("Replace", () => resolveConflicts("replace"), { disabled: !terms, kind: terms?.isFinal ? "danger" : "" }),
    button("Skip", () => resolveConflicts("skip")),
  );
}

/** @param {number} left */
function askToCancel(left) {
  const cancel = () => {
    clearUploads();
    closeDialog();
  };
  const body = html`
    <p>${plural(left, "file")} will not be uploaded. What has arrived stays.</p>
    <div class="row end">${button("Keep uploading", closeDialog)}${button("Cancel uploads", cancel, { kind: "danger" })}</div>`;
  openDialog("Cancel the uploads?", body);
}

export function UploadTray() {
  const { waiting, running, conflicts, failures, skipped, done } = useStore(uploads);
  const left = waiting.length + running.size;
  if (!(left + done + conflicts.length + failures.length + skipped.length)) return null;
  const paused = isPaused();
  const outcome = done ? `${plural(done, "file")} uploaded` : "Uploads";
  const title = left ? `${paused ? "Paused:" : "Uploading"} ${plural(left, "file")}` : outcome;
  const pause = iconButton(paused ? "play" : "pause", `${paused ? "Resume" : "Pause"} uploads`, () =>
    pauseUploads(!paused),
  );
  const close = left
    ? iconButton("close", "Cancel uploads", () => askToCancel(left + conflicts.length))
    : iconButton("close", "Close uploads", clearUploads);
  const names = html`<span class="upload-name" aria-live="off">${[...running].map(({ path }, index) => [index > 0 && ", ", userText(nameOf(path))])}</span>`;
  const isClean = !conflicts.length && !failures.length;
  const retry = button("Retry", () => enqueue(failures.splice(0)));
  return html`
    <aside class="tray stack" aria-label="Uploads">
      ${trayTitle(left ? "upload" : isClean ? "check" : "warning", left ? "info" : isClean ? "ok" : "warn", title, left > 0 && names, left > 0 && pause, close)}
      ${left > 0 && h(Progress, null)}${conflicts.length > 0 && h(Conflicts, null)}
      ${problemList("bad", "failed", failures, retry)}${problemList("plain", "skipped", skipped)}
    </aside>`;
}

/** They never expire, and take space. @param {{path: string}} props */
export function UnfinishedUploads({ path }) {
  const { running, done } = useStore(uploads);
  const list = () => call("ListMultiparts", { bucket: bucketOf(path), prefix: keyOf(path), limit: 100 });
  const { data } = useLoad(async () => (running.size ? null : list()), [running.size ? null : done]);
  const own = data?.uploads.filter(({ owner }) => owner === account.value?.principalId) ?? [];
  return own.slice(0, MAX_SHOWN).map(({ uploadId, path: target, createdUnixMs }) => {
    const advice =
      localStorage.getItem(resumeKey(target)) === uploadId
        ? "Upload it again to go on where it stopped."
        : `Another program or browser began it on ${date(createdUnixMs)}.`;
    return notice(
      "warn",
      html`<strong>${userText(target.slice(path.length))}</strong> is unfinished. ${advice}`,
      button("Discard", () => report(call("AbortUpload", { uploadId }), "Upload discarded")),
    );
  });
}
