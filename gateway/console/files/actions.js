// What can be done with files and folders. Each action asks its questions, and then hands a plan to operations/run.js.
import { account, hasCode } from "../lib/api.js";
import { count, errorText, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, nameOf, parentOf } from "../lib/route.js";
import { pickFolder } from "../ui/folder-picker.js";
import { field } from "../ui/forms.js";
import { formDialog, toast } from "../ui/overlays.js";
import { userText } from "../ui/widgets.js";
import { askForm, confirm } from "./operations/ask.js";
import { acceptsReaders } from "./operations/audience.js";
import { Neighbors, resolveCollisions } from "./operations/collisions.js";
import { download } from "./operations/download.js";
import { linksNote } from "./operations/links.js";
import { momentIn, retention, termsOf } from "./operations/lookup.js";
import { checkedName } from "./operations/names.js";
import { runOperation } from "./operations/run.js";
import { put } from "./transfer.js";

/** @import { Entry } from "./listing.js" */
/** @import { Item } from "./operations/plan.js" */

export { download, retention };

/** @param {Entry[]} entries */
export const describe = (entries) => (entries.length === 1 ? entries[0].name : plural(entries.length, "item"));

/** Older servers tell no rights. @type {(entries: Entry[], rights?: dfs.Rights) => import("../ui/menu.js").MenuItem[]} */
export function actionItems(entries, rights) {
  /** @param {(keyof dfs.Rights)[]} needed */
  const may = (...needed) => needed.every((right) => !rights || rights[right]);
  const mayMove = may("read", "write", "delete");
  const mayCopy = may("read") && account.value?.role !== "ROLE_READONLY";
  /** @type {(import("../ui/menu.js").MenuItem | false)[]} */
  const items = [
    may("read") && { label: "Download", icon: "download", act: () => download(entries) },
    mayMove && entries.length === 1 && { label: "Rename", icon: "edit", keys: "F2", act: () => rename(entries[0]) },
    mayMove && { label: "Move", icon: "move", act: () => move(entries) },
    mayCopy && { label: "Copy", icon: "copy", act: () => copy(entries) },
    may("delete") && { label: "Delete", icon: "trash", keys: "Del", danger: true, act: () => remove(entries) },
  ];
  return entries.length ? items.filter((item) => !!item) : [];
}

/** For `catch`, when no form is open that could show it. @param {unknown} error */
export function reportFailure(error) {
  toast(errorText(error), true);
  return null;
}

/** @param {string} folder @param {boolean} isFolder */
function create(folder, isFolder) {
  formDialog(isFolder ? "New folder" : "New text file", {
    action: "Create",
    fields: field("Name", "name", { required: true }),
    async submit({ name }) {
      const path = folder + checkedName(name) + (isFolder ? "/" : "");
      const other = await (await Neighbors.of(folder)).find(path);
      if (other) throw new Error(`this name is taken: there is a ${other.isFolder ? "folder" : "file"} ${other.name}`);
      await put({ path, if_version: "0" }, new Blob([], { type: isFolder ? "" : "text/plain" })).catch((error) => {
        throw hasCode(error, "version_mismatch") ? new Error("this name is taken") : error;
      });
      location.hash = href(isFolder ? "files" : "file", path);
    },
  });
}

/** @param {string} folder */
export const newFolder = (folder) => create(folder, true);
/** @param {string} folder */
export const newFile = (folder) => create(folder, false);

/** A search can find a folder and what is in it. @param {Entry[]} entries */
function outermost(entries) {
  const folders = new Set(entries.filter(({ isFolder }) => isFolder).map(({ path }) => path));
  /** @type {(path: string) => boolean} */
  const isInside = (path) => path.length > 1 && (folders.has(parentOf(path)) || isInside(parentOf(path)));
  return entries.filter(({ path }) => !isInside(path));
}

/** The new path, or null if it has not got one. @param {Entry} entry */
export async function rename(entry) {
  const folder = parentOf(entry.path);
  let isFirst = true;
  /** Typing then keeps the extension. @param {{target: HTMLInputElement}} event */
  const onFocus = ({ target }) => {
    if (!isFirst) return;
    isFirst = false;
    const dot = entry.isFolder ? -1 : target.value.lastIndexOf(".");
    target.setSelectionRange(0, dot > 0 ? dot : target.value.length);
  };
  const to = await askForm(`Rename ${entry.name}`, {
    action: "Rename",
    fields: [
      field("New name", "name", { required: true, defaultValue: entry.name, onFocus }),
      linksNote([entry], "move"),
    ],
    submit: ({ name }) => folder + checkedName(name) + (entry.isFolder ? "/" : ""),
  });
  if (!to || to === entry.path) return null;
  const resolved = await resolveCollisions("move", [{ entry, to }], folder, await termsOf(folder)).catch(reportFailure);
  if (!resolved?.items.length) return null;
  const target = resolved.targets[0];
  if (!(await acceptsReaders(`Rename ${entry.name} to ${nameOf(target)}`, "Rename", resolved.items))) return null;
  const { isComplete } = await runOperation({
    title: `Renaming ${entry.name} to ${nameOf(target)}`,
    verb: "moved",
    outcome: `Renamed to ${nameOf(target)}`,
    undoVerb: "moved back",
    items: resolved.items,
  });
  return isComplete ? target : null;
}

/** @param {"move" | "copy"} verb @param {Entry[]} selection @param {string} [chosen] */
async function send(verb, selection, chosen) {
  const entries = outermost(selection);
  if (!entries.length) return false;
  const isMove = verb === "move";
  const words = isMove
    ? { action: "Move", title: "Moving", verb: "moved", undoVerb: "moved back" }
    : { action: "Copy", title: "Copying", verb: "copied", undoVerb: "removed again" };
  /** @param {string} folder */
  const leaving = (folder) => entries.filter(({ path }) => !isMove || parentOf(path) !== folder);
  /** @param {string} folder */
  const refuse = (folder) => {
    if (entries.some(({ path, isFolder }) => isFolder && folder.startsWith(path)))
      return `A folder cannot be ${words.verb} into itself.`;
    return !leaving(folder).length && `${entries.length === 1 ? "It is" : "They are"} in this folder already.`;
  };
  const [title, start] = [`${words.action} ${describe(entries)}`, parentOf(entries[0].path)];
  const note = isMove && linksNote(entries, "move");
  const folder = chosen ?? (await pickFolder({ title, action: `${words.action} here`, start, refuse, note }));
  if (!folder) return false;
  const refusal = refuse(folder);
  if (refusal) throw new Error(refusal);
  // A drop has had no dialog yet, and Undo does not bring links back.
  const question = { action: "Move", fields: note, submit: () => true };
  if (chosen && note && !(await askForm(`${title} to ${nameOf(folder)}?`, question))) return false;

  const terms = await termsOf(folder);
  const wanted = leaving(folder).map((entry) => ({
    entry,
    to: folder + entry.path.slice(parentOf(entry.path).length),
  }));
  const resolved = await resolveCollisions(verb, wanted, folder, terms);
  if (!resolved) return false;
  if (!(await acceptsReaders(`${title} to ${nameOf(folder)}`, words.action, resolved.items))) return false;
  const { isComplete } = await runOperation({
    title: `${words.title} ${describe(entries)} to ${nameOf(folder)}`,
    verb: words.verb,
    undoVerb: terms.rights?.delete === false ? undefined : words.undoVerb,
    items: resolved.items,
    problems: resolved.problems,
  });
  return isComplete;
}

/** Whether all have moved. Without a folder it asks for one. @type {(entries: Entry[], toFolder?: string) => Promise<boolean>} */
export const move = async (entries, toFolder) => Boolean(await send("move", entries, toFolder).catch(reportFailure));

/** @param {Entry[]} entries */
export const copy = async (entries) => Boolean(await send("copy", entries).catch(reportFailure));

const MAX_NAMED = 5;

/** Selected rows can be far out of sight. @param {Entry[]} entries */
function firstNames(entries) {
  const names = entries.slice(0, MAX_NAMED).map(({ name }, index) => [index > 0 && ", ", userText(name)]);
  return html`<p>${names}${entries.length > MAX_NAMED && ` and ${count(entries.length - MAX_NAMED)} more`}</p>`;
}

let removals = 0;

/** Whether all are deleted. @param {Entry[]} selection */
export async function remove(selection) {
  const entries = outermost(selection);
  if (!entries.length) return false;
  const folder = entries.find(({ isFolder }) => isFolder)?.path;
  const [own, place] = [++removals, location.hash];
  const [{ isFinal, onDelete }, agreed] = await Promise.all([
    termsOf(parentOf(entries[0].path)),
    folder ? momentIn(folder).catch(reportFailure) : undefined,
  ]);
  // A late question would be taken for one about what the user sees now.
  if (agreed === null || own !== removals || place !== location.hash) return false;
  const effect = [
    entries.length > 1 && firstNames(entries),
    html`<p>${folder && "A folder is deleted with everything in it. "}${onDelete}</p>`,
    linksNote(entries, "delete"),
  ];
  if (!(await confirm(`Delete ${describe(entries)}`, "Delete", effect))) return false;
  /** @type {Item[]} */
  const items = entries.map(({ path: from, info }) =>
    info
      ? { steps: [{ action: "delete", from, version: info.version, size: info.size, isFinal }] }
      : { tree: "delete", from, agreed, isFinal },
  );
  const plan = { title: `Deleting ${describe(entries)}`, verb: "deleted", undoVerb: "restored", items };
  return (await runOperation(plan)).isComplete;
}
