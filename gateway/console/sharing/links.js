// Links that give files, and links that take them.
import { useLayoutEffect, useRef } from "preact/hooks";
import { checkbox } from "../admin/fields.js";
import { call, options } from "../lib/api.js";
import { bytes, date } from "../lib/format.js";
import { html } from "../lib/html.js";
import { nameOf } from "../lib/route.js";
import { useLoad, useStore } from "../lib/state.js";
import { field, form, select, sharedConsent } from "../ui/forms.js";
import { copyField } from "../ui/overlays.js";
import { button, notice, userText, whenLoaded } from "../ui/widgets.js";
import { EARLIER_END, expiryChoices } from "./ending.js";
import { covers, forgetLinks, loadLinks } from "./exposure.js";
import { isBucket, roundIcon, titledList } from "./items.js";
import { keepFolder } from "./keep-folder.js";
import { expiry, labelField, lifetimeMs, linkParts } from "./link-row.js";

/** @import { Store } from "../lib/state.js" */
/** @import { Item } from "./items.js" */
/** The server keeps no secret, so the dialog does while it is open. @typedef {{linkId: string, url: string, expiresUnixMs: number}} NewLink */

const USUAL_DAYS = 7;
const [MIB, GIB] = [2 ** 20, 2 ** 30];
const UPLOAD_SIZES = [10 * MIB, 100 * MIB, GIB, 10 * GIB, 100 * GIB, 1024 * GIB];
const WHOLE_NUMBER = { type: "number", min: 1, inputmode: "numeric" };

/** @param {string} path */
export const publicUrl = (path) => options.webUrl.replace(/\/+$/, "") + path;

/** @param {boolean} isUpload */
const limitFields = (isUpload) =>
  isUpload
    ? [
        select(
          "Total size",
          "size",
          UPLOAD_SIZES.map((size) => [size, `Up to ${bytes(size)}`]),
          GIB,
        ),
        field("Number of files", "files", { ...WHOLE_NUMBER, required: true, defaultValue: 100 }),
      ]
    : field("Download limit", "uses", { ...WHOLE_NUMBER, placeholder: "None" });

/** @param {string} path @param {boolean} isUpload */
function purpose(path, isUpload) {
  if (isUpload)
    return "Anyone with the link can add files here, without an account. The link lets them neither see nor replace any. Whoever has access to this folder can read what they send.";
  const what = path.endsWith("/") ? "all files here, also later ones" : "this file";
  return `Anyone with the link can view and download ${what}. They need no account.`;
}

/** @param {LinkProps} props @param {dfs.NewLinkTerms} [terms] */
function linkForm({ path, isUpload, mayWrite, made }, terms) {
  const choices = expiryChoices(terms);
  const usual = choices.some(([days]) => days === USUAL_DAYS) ? USUAL_DAYS : choices.at(-1)?.[0];
  const required = terms?.policy?.needsPassword;
  const earlier = terms && EARLIER_END[terms.endsWith];
  return form({
    action: isUpload ? "Create upload link" : "Create link",
    fields: [
      html`<p class="muted">${purpose(path, isUpload)}</p>`,
      html`<div class="share-group">${select("Expires", "days", choices, usual)}${earlier && html`<small>${earlier}</small>`}</div>`,
      html`<div class="inline share-limits">
        ${limitFields(isUpload)}
        ${field("Password", "password", { type: "password", autocomplete: "new-password", required, placeholder: required ? "Required" : "None" })}
      </div>`,
      html`<details class="share-more">
        <summary>Label and page</summary>
        <div class="stack">
          ${labelField()}${isUpload && field("Title of its page", "title", { maxlength: 255, placeholder: "Send files" })}
          ${checkbox("Show visitors my name", "showsMaker")}
          ${isUpload && checkbox("Ask visitors for their name", "asksName", {}, "What they type is put before the names of their files.")}
        </div>
      </details>`,
      isUpload && terms?.uploadReaders !== "UPLOAD_READERS_CHOSEN_USERS" && sharedConsent(),
    ],
    async submit({ days, password, uses, size, files, label, title = "", showsMaker, asksName, allowShared }) {
      const upload = isUpload ? { maxBytes: Number(size), maxFiles: Number(files) } : undefined;
      const details = {
        label: label.trim(),
        title: title.trim(),
        showsMaker: Boolean(showsMaker),
        asksName: Boolean(asksName),
      };
      const link = await call("NewLink", {
        path,
        lifetimeMs: lifetimeMs(days),
        password,
        maxUses: Number(uses ?? 0),
        upload,
        allowShared: Boolean(allowShared),
        details,
      });
      if (mayWrite) await keepFolder(path);
      forgetLinks();
      made.set({ linkId: link.linkId, url: publicUrl(link.urlPath), expiresUnixMs: link.expiresUnixMs });
    },
  });
}

/** @param {{link: NewLink, label: string, another: () => void}} props */
function MadeLink({ link, label, another }) {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    // The button that had the focus is gone. Arrow keys in the tabs must keep theirs.
    if (document.activeElement?.matches("[role=tab]")) return;
    element.current?.querySelector("input")?.focus();
    element.current?.querySelector("input")?.select();
  }, []);
  return html`
    <div ref=${element} class="share-group share-made">
      ${copyField(label, link.url)}
      <div class="row spread">
        <small><strong>Copy it now: it cannot be shown again.</strong><br />${expiry(link.expiresUnixMs)}</small>
        ${button("New link", another, { icon: "plus", kind: "quiet" })}
      </div>
    </div>`;
}

/** Those who send files expect that no other visitor sees them. @param {LinkProps} props @param {dfs.LinkInfo[]} links */
function overlapWarning({ path, isUpload }, links) {
  const other = links.find(
    (link) =>
      !link.ended && (isUpload ? !link.upload && covers(link.path, path) : link.upload && covers(path, link.path)),
  );
  if (!other) return null;
  const [here, there] = [path, other.path].map((folder) => userText(nameOf(folder)));
  return notice(
    "warn",
    isUpload
      ? html`Anyone with the share link to ${there} can see the files that visitors send to ${here}.`
      : html`A link made here also gives the files that visitors send to ${there}.`,
  );
}

/** @param {string} path @param {dfs.UploadReaders | undefined} readers */
function readersNote(path, readers) {
  const name = userText(nameOf(path));
  const advice = "Their page will say so. For private files, choose a folder that is not shared.";
  const circle = {
    UPLOAD_READERS_ANYONE: html`<strong>${name} is public:</strong> anyone, without logging in,`,
    UPLOAD_READERS_ALL_USERS: html`${name} is shared widely: every user of this server`,
    UPLOAD_READERS_LINK_HOLDERS: html`Anyone with a share link to ${name}, or to a folder above it,`,
  }[/** @type {string} */ (readers)];
  return circle && notice("warn", html`${circle} will be able to read what visitors send. ${advice}`);
}

/** @typedef {{path: string, isUpload: boolean, manages: boolean, mayCreate: boolean, mayWrite: boolean, made: Store<NewLink | null>}} LinkProps */

/** @param {LinkProps} props */
export function Links(props) {
  const { path, isUpload, manages, mayCreate, made } = props;
  const fresh = useStore(made);
  const loaded = useLoad(() => loadLinks(1, path), []);
  // An upload link takes files only into its own folder.
  const isRelevant = (/** @type {dfs.LinkInfo} */ link) =>
    !link.ended && (isUpload ? link.upload && link.path === path : !link.upload && covers(link.path, path));
  return [
    fresh &&
      html`<${MadeLink} link=${fresh} label=${isUpload ? "Upload link" : "Share link"} another=${() => made.set(null)} />`,
    whenLoaded(loaded, ({ links, terms, gaps }) => {
      const relevant = links.filter(isRelevant);
      /** @param {dfs.LinkInfo} link @returns {Item} */
      const item = (link) => ({
        ...linkParts(link, { manages, terms, onEnd: () => link.linkId === made.value?.linkId && made.set(null) }),
        symbol: roundIcon(isUpload ? "inbox" : "link"),
        title:
          link.path === path
            ? `Created ${date(link.createdUnixMs)}`
            : [`Link to the whole ${isBucket(link.path) ? "bucket" : "folder"} `, userText(nameOf(link.path))],
      });
      const readers = isUpload ? terms?.uploadReaders : undefined;
      const overlap = overlapWarning(props, links);
      return [
        overlap,
        !(overlap && readers === "UPLOAD_READERS_LINK_HOLDERS") && readersNote(path, readers),
        !fresh &&
          (mayCreate ? linkForm(props, terms) : notice("info", "The rules for links let you create none here.")),
        titledList("Existing links", relevant.map(item)),
        gaps.map(({ text }) => notice("warn", text)),
      ];
    }),
  ];
}
