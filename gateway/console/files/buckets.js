// The start page: the buckets that the user can open, and single folders that others have shared.
import { h } from "preact";
import { useState } from "preact/hooks";
import { account, call, hasCode, isAdmin } from "../lib/api.js";
import { bytes, count, DAY_MS, plural, policyName } from "../lib/format.js";
import { html } from "../lib/html.js";
import { compareNames } from "../lib/order.js";
import { href, nameOf, parentOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field } from "../ui/forms.js";
import { fileIcon } from "../ui/icons.js";
import { formDialog } from "../ui/overlays.js";
import { button, emptyState, meter, notice, pager, userText, whenLoaded } from "../ui/widgets.js";
import { DeletedBuckets } from "./deleted-buckets.js";
import { bucketName } from "./list/bucket-name.js";
import { sharedFolders } from "./list/shared.js";
import { SearchField } from "./list/toolbar.js";
import { PAGE_ROWS } from "./listing.js";
import { bucketIcon, line, section, tile } from "./tiles.js";

/** No change feed tells of buckets. */
const POLL_MS = 5000;
/** People notice a loss later than the programs for which the default of one day is meant. */
const TRASH_DAYS = 30;
const NAME_ADVICE = "use some letters from a to z, or digits";

function NameField() {
  const [typed, setTyped] = useState("");
  const name = bucketName(typed);
  /** @param {{target: HTMLInputElement}} event */
  const onInput = ({ target }) => setTyped(target.value);
  const advice = typed.trim()
    ? `Please ${NAME_ADVICE}.`
    : "A bucket is a top-level folder. Its name cannot be changed later.";
  return html`
    ${field("Name", "name", { required: true, placeholder: "My Documents", onInput })}
    <small role="status">${name ? html`It will be called <strong>${name}</strong>. That cannot be changed later.` : advice}</small>`;
}

function createBucket() {
  formDialog("New bucket", {
    action: "Create",
    fields: h(NameField, null),
    async submit(values) {
      const name = bucketName(values.name);
      if (!name) throw new Error(NAME_ADVICE);
      await call("CreateBucket", { name, keepMs: String(TRASH_DAYS * DAY_MS) }).catch((error) => {
        if (!hasCode(error, "already_exists")) throw error;
        throw new Error(`the name ${name} is taken. All users share these names: try adding your own`);
      });
      location.hash = href("files", `/${name}/`);
    },
  });
}

/** @param {dfs.Bucket} bucket */
const isOwn = ({ ownerName }) => ownerName === account.value?.name;

/** @param {dfs.Bucket} bucket */
function bucketTile(bucket) {
  const { name, ownerName, usage, policy } = bucket;
  const [stored, limit] = [Number(usage?.stored?.bytes ?? 0), usage?.quota?.bytes];
  const size = `${bytes(stored)}${limit ? ` of ${bytes(limit)}` : ""}`;
  return tile(`/${name}/`, bucketIcon(), [
    line([!isOwn(bucket) && [isAdmin() ? "Owned by " : "From ", userText(ownerName)], isAdmin() && policyName(policy)]),
    usage && line([plural(usage.stored?.files ?? 0, "file"), size]),
    limit && meter(`Quota of ${name} used`, stored, Number(limit)),
  ]);
}

/** @param {dfs.SharedFolder} folder */
function folderTile({ path, ownerName, rights }) {
  const access = rights?.write ? (rights.versions ? "Can edit" : "Can upload") : "Can view";
  const origin = html`<small>In ${userText(parentOf(path).slice(1, -1))}</small>`;
  return tile(path, fileIcon(path), [line([["From ", userText(ownerName)], access]), origin]);
}

/** An administrator sees all buckets, shared or not. @param {dfs.Bucket[]} buckets @param {dfs.SharedFolder[]} folders */
function sections(buckets, folders) {
  const sorted = buckets.toSorted((one, other) => compareNames(one.name, other.name));
  const others = sorted.filter((bucket) => !isOwn(bucket)).map(bucketTile);
  const shared = folders.toSorted((one, other) => compareNames(nameOf(one.path), nameOf(other.path))).map(folderTile);
  return [
    section("Your buckets", sorted.filter(isOwn).map(bucketTile)),
    section("Shared with you", isAdmin() ? shared : [...others, ...shared]),
    isAdmin() && section("Buckets of other users", others),
  ];
}

/** @param {boolean} mayCreate */
function welcome(mayCreate) {
  const title = `Welcome, ${account.value?.name}`;
  if (!mayCreate) return emptyState("home", title, "Folders that others share with you will appear here.");
  const text =
    "Your files live in buckets: top-level folders, such as Documents or Photos. What others share with you appears here too.";
  return emptyState(
    "home",
    title,
    text,
    button("Create your first bucket", createBucket, { icon: "plus", kind: "primary" }),
  );
}

/** @param {import("../lib/route.js").Route} route */
export function Buckets({ query: { cursor } }) {
  const load = () => Promise.all([call("ListBuckets", { cursor, limit: PAGE_ROWS }), sharedFolders()]);
  const loaded = useLoad(load, [cursor], POLL_MS);
  const mayCreate = account.value?.role !== "ROLE_READONLY";
  const hasBuckets = Boolean(cursor || loaded.data?.[0].buckets.length || loaded.data?.[0].nextCursor);
  const lists = whenLoaded(loaded, ([{ buckets, nextCursor }, shared]) => {
    const pages = pager(cursor && href("buckets"), nextCursor && href("buckets", "", { cursor: nextCursor }));
    if (!hasBuckets && !shared.folders.length) return html`<div class="card list-card">${welcome(mayCreate)}</div>`;
    const cut =
      shared.more && notice("info", `Only the first ${count(shared.folders.length)} shared folders are shown.`);
    return [sections(buckets, shared.folders), cut, pages];
  });
  const create = mayCreate && button("New bucket", createBucket, { icon: "plus", kind: hasBuckets ? "primary" : "" });
  const header = html`
    <header class="list-header">
      <div class="list-title"><h1>All files</h1></div>
      ${h(SearchField, { path: "/" })}<div class="row">${create}</div>
    </header>`;
  return [header, lists, mayCreate && h(DeletedBuckets, null)];
}
