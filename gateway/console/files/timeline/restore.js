// Restoring a folder or a file to a moment: a dry run, a question, and the run in the tray.
import { h } from "preact";
import { useRef, useState } from "preact/hooks";
import { call } from "../../lib/api.js";
import { count, exactDuration, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { bucketOf, keyOf, nameOf } from "../../lib/route.js";
import { useLoad } from "../../lib/state.js";
import { form } from "../../ui/forms.js";
import { icon } from "../../ui/icons.js";
import { closeDialog, openDialog } from "../../ui/overlays.js";
import { button, notice, userText, whenLoaded } from "../../ui/widgets.js";
import { audienceNote } from "../operations/audience.js";
import { runOperation } from "../operations/run.js";
import { dryRun, examples } from "./dry-run.js";
import { failureText } from "./failures.js";
import { FormerNames } from "./former.js";
import { exactDate } from "./moment.js";
import { retentionMs } from "./retention.js";

/** @import { Children } from "../../lib/html.js" */
/** @import { DryRun } from "./dry-run.js" */
/**
 * @typedef {object} Restore
 * @property {string} path
 * @property {number} at
 * @property {dfs.Bucket} bucket
 * @property {dfs.Rights} rights
 * @property {string} [undoUpTo] For an Undo: the position at which the restore ended. Later changes are left alone.
 * @property {() => void} [onConfirm]
 */

/** Only a failure is loaded again, so what is confirmed is what was read. @template T @param {(signal: AbortSignal) => Promise<T>} load */
function useOnce(load) {
  const kept = useRef(/** @type {T | undefined} */ (undefined));
  return useLoad(async (signal) => {
    kept.current ??= await load(signal);
    return kept.current;
  }, []);
}

/** From the feed, because the browser's clock may be wrong. @param {{bucket: string, prefix: string}} scope @param {string} after */
async function justBeforeNextChange(scope, after) {
  for (;;) {
    const { changes, cursor, more } = await call("ListChanges", { ...scope, after, limit: 1 });
    if (changes.length) return Number(changes[0].unixMs) - 1;
    if (!more) throw new Error("the restore has changed nothing");
    after = cursor;
  }
}

/** @param {Restore} restore @param {DryRun} counted @param {boolean} deleteNewer */
async function run(restore, { position, restored, newer }, deleteNewer) {
  const { path, at, bucket } = restore;
  const scope = { bucket: bucketOf(path), prefix: keyOf(path) };
  const before = await call("ListChanges", scope);
  closeDialog();
  restore.onConfirm?.();
  /** @returns {Promise<import("../operations/operation.js").OwnUndo>} */
  const prepareUndo = async () => {
    const undoUpTo = (await call("ListChanges", scope)).position;
    return async (onConfirm) =>
      openRestore({ ...restore, at: await justBeforeNextChange(scope, before.cursor), undoUpTo, onConfirm });
  };
  /** @type {import("../operations/plan.js").Plan} */
  const plan = {
    title: `Restoring ${nameOf(path)}`,
    verb: "restored",
    total: restored + (deleteNewer ? newer : 0),
    items: [{ method: "RestorePath", request: { path, asOfUnixMs: at, deleteNewer, position } }],
  };
  await runOperation(plan, retentionMs(bucket) > 0 ? prepareUndo : undefined);
}

/** @type {(name: import("../../ui/icons.js").IconName, tone: string, title: string, lines: Children[], total: number, control?: Children) => Children} */
const group = (name, tone, title, lines, total, control) => html`
  <div class="restore-group">
    <span class="activity-icon ${tone}">${icon(name)}</span><strong>${title}</strong>
    ${
      lines.length > 0 &&
      html`<ul class="scrolls" tabindex=${lines.length > 5 ? 0 : undefined} aria-label=${title}>
        ${lines.map((line) => html`<li>${line}</li>`)}${total > lines.length && html`<li>and ${count(total - lines.length)} more</li>`}
      </ul>`
    }
    ${control}
  </div>`;

/** @param {{restore: Restore, counted: DryRun}} props */
function Question({ restore, counted }) {
  const { path, at, bucket, rights, undoUpTo } = restore;
  const { restored, newer, renamed, failures, failed, partial, audience } = counted;
  const [deleteNewer, setDeleteNewer] = useState(Boolean(undoUpTo) && rights.delete);
  const names = useOnce(async (signal) => (path.endsWith("/") ? examples(path, at, counted, signal) : undefined)).data;
  /** @param {string} file */
  const name = (file) => userText(file.slice(path.length) || nameOf(file));
  const tick = html`<label>
    <input type="checkbox" checked=${deleteNewer} onChange=${() => setDeleteNewer(!deleteNewer)} />Delete what did not exist then
  </label>`;
  const fate = deleteNewer ? "will be deleted" : "will stay";
  const reasons = failed.map((failure) => [name(failure.path), `: ${failureText(failure)}`]);
  const effects = [
    restored > 0 &&
      group("restore", "ok", `${plural(restored, "file")} will come back`, names?.restored.map(name) ?? [], restored),
    newer > 0 &&
      group(
        "trash",
        deleteNewer ? "bad" : "plain",
        `${plural(newer, "newer file")} ${fate}`,
        names?.newer.map(name) ?? [],
        newer,
        rights.delete && tick,
      ),
    failures > 0 && group("warning", "warn", `${plural(failures, "file")} cannot be restored`, reasons, failures),
    renamed > 0 && group("edit", "plain", `${plural(renamed, "renamed file")} will keep today's name`, [], 0),
    renamed > 0 &&
      failures > 0 &&
      html`<small>A renamed file is not lost, although its old name is listed as one that cannot be restored.</small>`,
    partial && html`<small>Files that were renamed or deleted for good since then may be missing here.</small>`,
  ];
  if (!restored && !(newer && rights.delete))
    return [
      effects,
      path.endsWith("/") && h(FormerNames, { path, view: "history", at }),
      html`<p>There is nothing to restore.</p><div class="row end">${button("Done", closeDialog)}</div>`,
    ];
  const keptMs = retentionMs(bucket);
  const isFinal = keptMs === 0;
  const fields = [
    effects,
    audienceNote(audience),
    isFinal
      ? notice(
          "bad",
          "This cannot be undone: the bucket keeps no history, so what is replaced or deleted is gone for good.",
        )
      : html`<small>What is replaced or deleted stays in the history${keptMs < Infinity && ` for ${exactDuration(keptMs)}`}.</small>`,
  ];
  const submit = () => {
    if (!restored && !deleteNewer) throw new Error("nothing would change: only newer files differ");
    return run(restore, counted, deleteNewer);
  };
  const action = audience.needsConsent ? "Restore anyway" : "Restore";
  return form({ action, danger: isFinal, fields, submit, cancel: closeDialog });
}

/** @param {Restore} restore */
function RestoreDialog(restore) {
  const { path, at, undoUpTo } = restore;
  const loaded = useOnce((signal) => dryRun({ path, asOfUnixMs: at, position: undoUpTo }, signal));
  const what = path.endsWith("/") ? "This folder and everything in it" : "This file";
  return html`
    <p>${what} will go back to <strong class="restore-moment">${exactDate(at)}</strong>${undoUpTo && ", just before the restore"}.</p>
    ${whenLoaded(loaded, (counted) => h(Question, { restore, counted }))}`;
}

/** @type {(restore: Restore) => void} */
export const openRestore = (restore) =>
  openDialog(
    `${restore.undoUpTo ? "Undo the restore of" : "Restore"} ${nameOf(restore.path)}`,
    h(RestoreDialog, restore),
  );
