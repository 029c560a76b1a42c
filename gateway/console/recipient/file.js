// The page of a link to one file.
import { h } from "preact";
import { Preview } from "../files/viewer/preview.js";
import { bytes, date, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useTitle } from "../lib/state.js";
import { fileIcon, icon } from "../ui/icons.js";
import { pageHeader, userText } from "../ui/widgets.js";
import { fileEntry, sourceOf } from "./link.js";
import { expiry, sharedBy, summary } from "./terms.js";

/** @param {{facts: import("./link.js").FileFacts}} props */
export function SharedFile({ facts }) {
  const [entry, source] = [fileEntry("", facts.file), sourceOf(facts)];
  useTitle(shown(entry.name));
  const about = summary(
    facts.title ? shown(entry.name) : "",
    sharedBy(facts),
    bytes(facts.file.size),
    `Modified ${date(Date.parse(facts.file.updated_at))}`,
    expiry(facts),
  );
  const download = html`<a class="button primary" href=${source.download(entry)}>${icon("download")}Download</a>`;
  const limited = html`
    <div class="empty preview-absent">
      ${fileIcon(entry.name)}<strong>No preview</strong>
      <p class="muted">This link allows a limited number of downloads. Download the file to open it.</p>
    </div>`;
  return [
    pageHeader(userText(facts.title ?? entry.name), about, download),
    html`<div class="card">${facts.limited ? limited : h(Preview, { entry, source })}</div>`,
  ];
}
