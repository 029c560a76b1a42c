// What the user sees of uploads: those of this tab, and those that were left unfinished.
import { account, call } from "../lib/api.js";
import { bytes, date, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, keyOf, nameOf } from "../lib/route.js";
import { useLoad, useStore } from "../lib/state.js";
import { report } from "../ui/overlays.js";
import { button, iconButton, meter, notice, userText } from "../ui/widgets.js";
import { resumeKey } from "./transfer.js";
import { clearUploads, enqueue, uploads } from "./uploads.js";

const MAX_SHOWN = 5;

/** @type {(title: string, list: import("./uploads.js").Upload[], withReason: boolean) => import("../lib/html.js").Children} */
const summary = (title, list, withReason) => [
  html`<strong>${plural(list.length, "file")} ${title}</strong>`,
  list
    .slice(0, MAX_SHOWN)
    .map(({ path, error }) => html`<p>${userText(nameOf(path))}${withReason && `: ${error}`}</p>`),
];

export function UploadTray() {
  const { waiting, running, conflicts, failures, done, sentBytes, totalBytes } = useStore(uploads);
  const left = waiting.length + running.size;
  if (!(left + done + conflicts.length + failures.length)) return null;
  const outcome = done ? `${plural(done, "file")} uploaded` : "Uploads";
  const replace = () => enqueue(conflicts.splice(0).map((upload) => ({ ...upload, replace: true })));
  const skip = () => conflicts.splice(0) && enqueue([]);
  return html`
    <aside class="tray stack" aria-label="Uploads">
      <div class="row spread">
        <strong role="status">${left ? `Uploading ${plural(left, "file")}` : outcome}</strong>
        ${iconButton("close", left ? "Cancel uploads" : "Close uploads", clearUploads)}
      </div>
      ${
        left > 0 &&
        html`
        ${meter("Uploaded", sentBytes, totalBytes)}<small>${bytes(sentBytes)} of ${bytes(totalBytes)}</small>
        ${[...running].map(({ path }) => html`<small>${userText(nameOf(path))}</small>`)}`
      }
      ${conflicts.length > 0 && notice("warn", summary("already there", conflicts, false), button("Skip", skip), button("Replace", replace))}
      ${
        failures.length > 0 &&
        notice(
          "bad",
          summary("failed", failures, true),
          button("Retry", () => enqueue(failures.splice(0))),
        )
      }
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
