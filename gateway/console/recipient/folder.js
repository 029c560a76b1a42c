// A shared folder, as a list or a gallery. All of it is one tab stop, in which the arrow keys move.
import { h } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Thumbnail } from "../files/viewer/thumbnail.js";
import { bytes, date, plural, shown, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { Store, useStore, useTitle } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { lazy } from "../ui/lazy.js";
import { emptyState, notice, pageHeader, userText } from "../ui/widgets.js";
import { entriesOf, sourceOf, urlOf } from "./link.js";
import { follow, hrefOf, place, view } from "./place.js";
import { expiry, sharedBy, summary } from "./terms.js";

/** @import { Source, Viewable } from "../files/viewer/source.js" */
/** @typedef {"list" | "grid"} Layout */

const Viewer = lazy(async () => (await import("../files/viewer/viewer.js")).Viewer);

/** Until the visitor chooses, a folder that has mostly photos is a gallery. */
const chosenLayout = new Store(/** @type {Layout | null} */ (null));

/** @param {string} root The name of the shared folder. @param {string} folder */
function breadcrumbs(root, folder) {
  const names = folder.split("/").slice(0, -1);
  const links = names.map((_, depth) => {
    const path = names.slice(0, depth).map((name) => `${name}/`);
    return html`<a href=${hrefOf(path.join(""))} onClick=${follow}>${userText(depth ? names[depth - 1] || "/" : root)}</a>`;
  });
  return links.length > 0 && html`<nav class="breadcrumbs" aria-label="Folders above">${links}</nav>`;
}

/** @param {KeyboardEvent & {currentTarget: HTMLElement}} event */
function moveFocus(event) {
  const items = /** @type {HTMLElement[]} */ ([...event.currentTarget.children]);
  const at = items.findIndex((item) => item.contains(document.activeElement));
  const columns = items.filter((item) => item.offsetTop === items[0].offsetTop).length;
  const steps = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns, Home: -at, End: items.length };
  const by = steps[/** @type {keyof typeof steps} */ (event.key)];
  if (by === undefined || event.altKey || event.metaKey) return;
  event.preventDefault();
  items[Math.max(0, Math.min(items.length - 1, at + by))].querySelector("a")?.focus();
}

/** @param {{entries: Viewable[], source: Source, layout: Layout}} props */
function Entries({ entries, source, layout }) {
  const [focused, setFocused] = useState(0);
  const { folder, from } = place.value;
  /** @param {Viewable} entry @param {number} index */
  const item = (entry, index) => {
    const { path, name, isFolder, info } = entry;
    const tabindex = index === Math.min(focused, entries.length - 1) ? 0 : -1;
    const label = `Download ${shown(name)}`;
    // Without previews only the button downloads, because each download counts.
    const opens = isFolder ? hrefOf(path) : source.content(entry) && hrefOf(folder, from, name);
    const title = html`<span class="visit-picture">${h(Thumbnail, { entry, source })}</span>${userText(name || "/")}`;
    return html`
      <li key=${path} onfocusin=${() => setFocused(index)}>
        ${
          opens
            ? html`<a class="visit-name" href=${opens} title=${shown(name)} tabindex=${tabindex} onClick=${follow}>${title}</a>`
            : html`<span class="visit-name" title=${shown(name)}>${title}</span>`
        }
        ${
          info &&
          html`
          <span class="visit-date wide">${date(info.updatedUnixMs ?? 0)}</span><span class="visit-size">${bytes(info.size)}</span>
          <a class="icon-button" href=${source.download(entry)} title="Download" aria-label=${label} tabindex=${tabindex}>${icon("download")}</a>`
        }
      </li>`;
  };
  return html`
    <ul class=${layout === "grid" ? "visit-grid" : "visit-list card"} aria-label="Files" onKeyDown=${moveFocus}>${entries.map(item)}</ul>`;
}

/** @param {{facts: import("./link.js").FolderFacts}} props */
export function SharedFolder({ facts }) {
  const { folder, from, viewed } = useStore(place);
  const source = useMemo(() => sourceOf(facts), [facts.limited]);
  const entries = useMemo(() => entriesOf(folder, facts), [facts]);
  const photos = entries.filter((entry) => !entry.isFolder && source.thumbnail(entry, "grid")).length;
  const layout = useStore(chosenLayout) ?? (2 * photos > facts.files.length ? "grid" : "list");
  const name = folder ? folder.split("/").at(-2) || "/" : (facts.title ?? facts.name);
  useTitle(shown(name));

  const isPart = Boolean(from || facts.next_page);
  const about = summary(
    sharedBy(facts),
    !isPart && facts.folders.length && plural(facts.folders.length, "folder"),
    !isPart &&
      facts.files.length &&
      `${plural(facts.files.length, "file")}, ${bytes(sum(facts.files, ({ size }) => size))}`,
    isPart && "This folder is large, and is shown in parts",
    expiry(facts),
  );
  /** @param {Layout} choice @param {string} label */
  const layoutButton = (choice, label) => html`
    <button type="button" class="icon-button" title=${label} aria-label=${label} aria-pressed=${layout === choice}
      onClick=${() => chosenLayout.set(choice)}>${icon(choice)}</button>`;
  const layouts = html`<div class="visit-layouts">${layoutButton("list", "List")}${layoutButton("grid", "Gallery")}</div>`;
  const zip = html`<a class="button primary" href="${urlOf(folder)}?zip">${icon("download")}Download all</a>`;
  /** @param {string} cursor @param {string} label */
  const part = (cursor, label) => html`<a class="button" href=${hrefOf(folder, cursor)} onClick=${follow}>${label}</a>`;
  const index = facts.limited ? -1 : entries.findIndex((entry) => !entry.isFolder && entry.name === viewed);
  // Stepping through the viewer leaves it as it is.
  const list = useMemo(() => h(Entries, { entries, source, layout }), [entries, layout]);
  return [
    breadcrumbs(facts.name, folder),
    pageHeader(userText(name), about, entries.length > 0 && [layouts, zip]),
    facts.limited &&
      notice(
        "info",
        "This link allows a limited number of downloads, so it has no previews. Download all counts as one.",
      ),
    entries.length ? list : emptyState("folder", from ? "There are no more files" : "This folder is empty", ""),
    isPart &&
      html`<nav class="row end" aria-label="Parts">${from && part("", "First part")}${facts.next_page && part(facts.next_page, "Next part")}</nav>`,
    index >= 0 &&
      h(Viewer, { entries, index, source, onIndex: (index) => view(entries[index].name), close: () => view("") }),
  ];
}
