// The question about a name that is taken. Its default loses nothing.
import { h } from "preact";
import { useState } from "preact/hooks";
import { bytes, date, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { nameOf } from "../../lib/route.js";
import { fileIcon } from "../../ui/icons.js";
import { closeDialog } from "../../ui/overlays.js";
import { badge, button, notice, userText } from "../../ui/widgets.js";
import { ask } from "./ask.js";

/** @import { Children } from "../../lib/html.js" */
/** @import { Entry } from "../listing.js" */
/** @import { Terms } from "./lookup.js" */
/** @import { OnTaken } from "./plan.js" */

/** `entry` wants the path `to`, which `other` has, or nearly. In a `mixed` one, neither can take the other's place. @typedef {{entry: Entry, to: string, other: Entry, kind: "file" | "folder" | "mixed"}} Collision */
/** `join` replaces a file, and merges a folder. @typedef {{choice: "both" | "join" | "skip", onTaken?: OnTaken, isForAll?: boolean}} Answer */

/** @param {string} path @param {Entry} entry @param {Children} label */
const side = (path, { info }, label) => html`
  <li>
    ${fileIcon(path)}
    <div>${userText(nameOf(path))}<small>${info ? `${bytes(info.size)} · ${date(info.updatedUnixMs)}` : "Folder"}</small></div>
    ${label}
  </li>`;

/** @param {{collision: Collision, more: number, terms: Terms, answer: (answer: Answer) => void}} props */
function Question({ collision: { entry, to, other, kind }, more, terms, answer }) {
  const [isForAll, setForAll] = useState(false);
  const [onTaken, setOnTaken] = useState(/** @type {OnTaken} */ ("both"));
  /** @param {Answer["choice"]} choice */
  const choose = (choice) => () => {
    answer({ choice, onTaken, isForAll });
    closeDialog();
  };
  const replaces = kind === "file" || (kind === "folder" && onTaken === "replace");
  const isSimilar = other.name !== nameOf(to);
  const difference =
    other.name.normalize() === nameOf(to).normalize() ? "how accents are stored" : "upper and lower case";
  /** @param {{target: HTMLSelectElement}} event */
  const onChange = ({ target }) => setOnTaken(/** @type {OnTaken} */ (target.value));
  const merging = html`
    <label class="field">
      <span>When merging, if a file is in both folders</span>
      <select value=${onTaken} onChange=${onChange}>
        <option value="both">Keep both files</option>
        <option value="replace">Replace the one that is there</option>
        <option value="skip">Skip it</option>
      </select>
    </label>`;
  const others = plural(more, `other ${kind === "mixed" ? "name" : kind}`);
  return html`
    ${isSimilar && html`<p>The two names differ only in ${difference}.</p>`}
    <ul class="problem-list collision">
      ${side(other.path, other, badge("Existing"))}${side(to, entry, badge("Incoming", "info"))}
    </ul>
    <small>
      <strong>Keep both</strong> ${other.path === to ? "adds a number to the incoming name. " : "leaves the two names side by side. "}
      ${kind === "folder" && [html`<strong>Merge</strong>`, " makes one folder of them. "]}
      ${replaces && !terms.isFinal && terms.onReplace}
    </small>
    ${kind === "folder" && merging}
    ${replaces && terms.isFinal && notice("warn", terms.onReplace)}
    ${
      more > 0 &&
      html`
      <label class="operation-choice">
        <input type="checkbox" checked=${isForAll} onChange=${() => setForAll(!isForAll)} />Apply to all (${others})
      </label>`
    }
    <div class="row end">
      ${button("Skip", choose("skip"))}
      ${kind !== "mixed" && button(kind === "file" ? "Replace" : "Merge", choose("join"), { kind: replaces && terms.isFinal ? "danger" : "" })}
      <button type="button" class="button primary" autofocus onClick=${choose("both")}>Keep both</button>
    </div>`;
}

/** `more`: how many of its kind follow. @type {(collision: Collision, more: number, terms: Terms) => Promise<Answer | null>} */
export const askCollision = (collision, more, terms) =>
  ask(`${collision.other.name} is already there`, (answer) => h(Question, { collision, more, terms, answer }));
