// Edits that are not saved yet. They stay while the user looks at other views, and follow a file that is renamed.
import { call, ignoring } from "../lib/api.js";
import { bucketOf, keyOf } from "../lib/route.js";
import { Store } from "../lib/state.js";

/** `base` is the content of `file`. @typedef {{file: dfs.FileInfo, base: string, text: string, hadConflicts?: boolean}} Draft */

const MAX_FEED_PAGES = 20;

/** By path. */
export const drafts = new Store(/** @type {Record<string, Draft | undefined>} */ ({}));

/** As a textarea has it. @param {string} stored */
export const editable = (stored) => stored.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n");

/**
 * With the byte order mark and the line endings that the file had. They can differ within a file, as in a spreadsheet's CSV.
 * @param {Draft} draft
 */
export function storable({ base, text }) {
  const lines = base.replace(/^\ufeff/, "").split(/(?<=\n|\r(?!\n))/);
  const endings = lines.flatMap((line) => line.match(/\r\n?|\n/) ?? []);
  const unchanged = Map.groupBy(lines.toReversed(), (line) => line.replace(/\r\n?/, "\n"));
  // A changed line ends as the one that stood in its place.
  const stored = text
    .split(/(?<=\n)/)
    .map((line, at) => unchanged.get(line)?.pop() ?? line.replace("\n", endings[at] ?? endings.at(-1) ?? "\n"));
  return (base.startsWith("\ufeff") ? "\ufeff" : "") + stored.join("");
}

/** @param {Draft | undefined} draft */
export const isChanged = (draft) => draft && draft.text !== editable(draft.base);
addEventListener("beforeunload", (event) => Object.values(drafts.value).some(isChanged) && event.preventDefault());

/** Null: there is none, or it is deleted. @param {dfs.Sparse<dfs.FileSelector>} file */
export async function stat(file) {
  const found = await call("Stat", { file }).catch(ignoring("not_found"));
  return found?.deleted ? null : found;
}

/**
 * The file under its new name. With versioning a rename gives it another id, and only the change feed leads there.
 * @param {dfs.FileInfo} file
 * @param {string} root The highest folder that the user may list.
 */
export async function renamed(file, root) {
  const byId = await stat({ fileId: file.fileId }).catch(ignoring("permission_denied"));
  if (byId) return byId;
  const bucket = bucketOf(root);
  let [after, key, more] = [file.position, "", true];
  for (let pages = 0; more && pages < MAX_FEED_PAGES; pages++) {
    const request = { bucket, prefix: keyOf(root), after };
    const feed = await call("ListChanges", request).catch(ignoring("permission_denied", "cursor_expired"));
    if (!feed) return null;
    const puts = feed.changes.filter(({ kind, serial }) => kind === "FILE_CHANGE_KIND_PUT" && serial === file.serial);
    [after, key, more] = [feed.cursor, puts.at(-1)?.key ?? key, feed.more];
  }
  return key ? stat({ path: `/${bucket}/${key}` }) : null;
}

/** False: the other name has a draft of its own. @param {string} from @param {string} to */
export function moveDraft(from, to) {
  const draft = drafts.value[from];
  if (!draft) return true;
  if (drafts.value[to]) return false;
  drafts.set({ ...drafts.value, [from]: undefined, [to]: draft });
  return true;
}

/** Fetches the draft that a file has left under a former name. @param {dfs.FileInfo} file */
export async function adoptDraft({ path, serial }) {
  const former = Object.keys(drafts.value).find((name) => name !== path && drafts.value[name]?.file.serial === serial);
  if (former && (await stat({ path: former }).catch(() => ({ serial })))?.serial !== serial) moveDraft(former, path);
}
