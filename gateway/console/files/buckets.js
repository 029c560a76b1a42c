// The start page: the buckets that the user can open, and single folders that others have shared.
import { h } from "preact";
import { useState } from "preact/hooks";
import { usageMeter } from "../admin/quota.js";
import { account, call, hasCode, isAdmin } from "../lib/api.js";
import { count, policyName } from "../lib/format.js";
import { html } from "../lib/html.js";
import { compareNames } from "../lib/order.js";
import { href, nameOf, parentOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field } from "../ui/forms.js";
import { fileIcon, icon } from "../ui/icons.js";
import { formDialog } from "../ui/overlays.js";
import {
  badge,
  button,
  card,
  emptyState,
  notice,
  pageHeader,
  pager,
  table,
  userText,
  whenLoaded,
} from "../ui/widgets.js";
import { bucketName } from "./list/bucket-name.js";
import { sharedFolders } from "./list/shared.js";
import { PAGE_ROWS } from "./listing.js";

/** No change feed tells of buckets. */
const POLL_MS = 5000;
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
      await call("CreateBucket", { name }).catch((error) => {
        if (!hasCode(error, "already_exists")) throw error;
        throw new Error(`the name ${name} is taken. All users share these names: try adding your own`);
      });
      location.hash = href("files", `/${name}/`);
    },
  });
}

/** @param {dfs.Bucket[]} buckets */
function bucketTable(buckets) {
  /** @type {import("../ui/widgets.js").Column<dfs.Bucket>[]} */
  const redundancy = isAdmin() ? [["Redundancy", ({ policy }) => badge(policyName(policy)), "wide"]] : [];
  /** @param {dfs.Bucket} bucket */
  const link = ({ name }) =>
    html`<a class="entry" href=${href("files", `/${name}/`)}><span class="file-icon kind-folder">${icon("bucket")}</span>${name}</a>`;
  return table(
    buckets.toSorted((one, other) => compareNames(one.name, other.name)),
    ({ name }) => name,
    [
      ["Bucket", link, "grow"],
      ["Owner", ({ ownerName }) => (ownerName === account.value?.name ? "You" : userText(ownerName)), "wide"],
      ...redundancy,
      ["Files", ({ usage }) => usage && count(usage.stored?.files ?? 0), "number wide"],
      ["Size", ({ usage }) => (usage ? usageMeter(usage) : "Shared with you"), "number"],
    ],
  );
}

/** @param {{folders: dfs.SharedFolder[], more: boolean}} shared */
function sharedCard({ folders, more }) {
  /** @param {dfs.SharedFolder} folder */
  const link = ({ path }) =>
    html`<a class="entry" href=${href("files", path)}>${fileIcon(path)}${userText(nameOf(path))}</a>`;
  /** @param {dfs.SharedFolder} folder */
  const access = ({ rights }) => (rights?.write ? (rights.versions ? "Can edit" : "Can upload") : "Can view");
  return card("Shared with you", [
    table(
      folders.toSorted((one, other) => compareNames(nameOf(one.path), nameOf(other.path))),
      ({ path }) => path,
      [
        ["Folder", link, "grow"],
        ["In", ({ path }) => userText(parentOf(path).slice(1, -1)), "wide wrap"],
        ["Owner", ({ ownerName }) => userText(ownerName)],
        ["Access", access],
      ],
    ),
    more && notice("info", `Only the first ${count(folders.length)} are shown.`),
  ]);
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
    if (!hasBuckets && !shared.folders.length) return html`<div class="card">${welcome(mayCreate)}</div>`;
    return [
      hasBuckets && html`<div class="card">${bucketTable(buckets)}${pages}</div>`,
      shared.folders.length > 0 && sharedCard(shared),
    ];
  });
  const create = mayCreate && button("New bucket", createBucket, { icon: "plus", kind: hasBuckets ? "primary" : "" });
  return [pageHeader("All files", null, create), lists];
}
