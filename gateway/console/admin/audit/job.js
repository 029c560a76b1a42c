// Work that runs once, while its dialog is open.
import { h } from "preact";
import { useEffect, useState } from "preact/hooks";
import { errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { openDialog } from "../../ui/overlays.js";
import { notice } from "../../ui/widgets.js";

/** @import { Children } from "../../lib/html.js" */
/** Gives what to show at its end. @typedef {(signal: AbortSignal, tell: (progress: string) => void) => Promise<Children>} Work */

/** @param {{work: Work}} props */
function Job({ work }) {
  const [progress, tell] = useState("Starting…");
  const [result, finish] = useState(/** @type {{view: Children} | null} */ (null));
  useEffect(() => {
    const abort = new AbortController();
    work(abort.signal, tell)
      .catch((error) => notice("bad", errorText(error)))
      .then((view) => finish({ view }));
    return () => abort.abort();
  }, [work]);
  const running = html`<progress aria-label="Progress" /><p class="muted">${progress} Closing this stops it.</p>`;
  return html`<div class="stack" aria-live="polite" aria-busy=${!result}>${result ? result.view : running}</div>`;
}

/** @type {(title: string, work: Work) => void} */
export const jobDialog = (title, work) => openDialog(title, h(Job, { work }));
