// Work on a folder goes file by file, with progress and a list of failures. Closing its dialog stops it.
import { h } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { errorText, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { reloadViews } from "../lib/state.js";
import { closeDialog, openDialog, toast } from "../ui/overlays.js";
import { button, notice, userText } from "../ui/widgets.js";

const AT_ONCE = 4;
const MAX_FAILURES = 50;

/** Counts files below a path as done. @typedef {(path: string, files: number) => Promise<void>} Changed */

/**
 * @typedef {object} Batch
 * @property {string} verb As in "3 files moved".
 * @property {(signal: AbortSignal, changed: Changed) => AsyncGenerator<dfs.FileInfo>} files
 * @property {(file: dfs.FileInfo) => Promise<unknown>} change
 * @property {import("./folder-links.js").FolderLinks} [links] If the change takes files away from their names.
 */

/** @type {(done: number, verb: string, links: Batch["links"]) => string} */
const summary = (done, verb, links) =>
  `${plural(done, "file")} ${verb}${links?.ended ? `, ${plural(links.ended, "share link")} ended` : ""}`;

/** @param {Batch} batch */
function BatchProgress({ verb, files, change, links }) {
  const [state, setState] = useState({ done: 0, failures: /** @type {string[]} */ ([]), ended: false });
  useLayoutEffect(() => {
    const abort = new AbortController();
    /** @type {string[]} */
    const failures = [];
    let done = 0;
    /** @type {Changed} */
    const changed = async (path, count) => {
      done += count;
      await links?.fileGone(path);
    };
    const queue = files(abort.signal, changed);
    const work = async () => {
      for await (const file of queue) {
        if (abort.signal.aborted || failures.length >= MAX_FAILURES) return;
        await change(file).then(
          () => changed(file.path, 1),
          (error) => failures.push(`${file.path}: ${errorText(error)}`),
        );
        setState({ done, failures, ended: false });
      }
    };
    const workers = Array.from({ length: AT_ONCE }, () => work().catch((error) => failures.push(errorText(error))));
    Promise.all(workers).then(() => {
      reloadViews();
      const warnings = links?.warnings ?? [];
      if (abort.signal.aborted)
        return toast([`Stopped with ${summary(done, verb, links)}`, ...warnings].join(". "), true);
      if (failures.length || warnings.length) return setState({ done, failures, ended: true });
      closeDialog();
      toast(summary(done, verb, links));
    });
    return () => abort.abort();
  }, [verb, files, change, links]);
  const { done, failures, ended } = state;
  return html`
    <p>${summary(done, verb, links)}${failures.length >= MAX_FAILURES && ". Stopped after too many failures."}</p>
    ${!ended && html`<progress aria-label="Working" />`}
    ${
      failures.length > 0 &&
      notice(
        "bad",
        failures.map((failure) => html`<p>${userText(failure)}</p>`),
      )
    }
    ${links?.warnings.map((warning) => notice("warn", userText(warning)))}
    <div class="row end">${button(ended ? "Done" : "Stop", closeDialog)}</div>`;
}

/** @type {(title: string, batch: Batch) => void} */
export const runBatch = (title, batch) => openDialog(title, h(BatchProgress, batch));
