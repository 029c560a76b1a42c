// Who could read files under their new names, and cannot now. Links and grants name paths, also those that have no files.
import { account, call, ignoring } from "../../lib/api.js";
import { errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { bucketOf, parentOf } from "../../lib/route.js";
import { covers, loadLinks, rightsIn } from "../../sharing/exposure.js";
import { EVERYONE, granteeName } from "../../sharing/roles.js";
import { icon } from "../../ui/icons.js";
import { userText } from "../../ui/widgets.js";
import { askForm } from "./ask.js";

/** @typedef {{from: string, to: string}} Transfer */
/** `who` can read `path`, and all below a folder. @typedef {{path: string, who: string}} Reader */

const READ = 1;
/** Each costs a call, in a bucket that has something public. */
const MAX_PUBLIC_CHECKS = 40;
const MAX_NAMED = 10;

/** @param {Transfer[]} transfers @param {Reader[]} readers */
export function newReaders(transfers, readers) {
  const gained = new Set();
  for (const { from, to } of transfers) {
    const old = new Set(readers.filter(({ path }) => covers(path, from)).map(({ who }) => who));
    for (const { path, who } of readers) if (!old.has(who) && (covers(path, to) || covers(to, path))) gained.add(who);
  }
  return [...gained];
}

/** As far as the user may know. All `to` are in one bucket. @param {Transfer[]} transfers @returns {Promise<Reader[]>} */
async function readersOf(transfers) {
  const folder = parentOf(transfers[0].to);
  const name = bucketOf(folder);
  const root = `/${name}/`;
  /** @param {string} path */
  const grantsIn = (path) => call("ListFolderGrants", { path }).catch(ignoring("permission_denied", "unimplemented"));
  const [bucket, rights, { links, gaps }, folders] = await Promise.all([
    call("GetBucket", { name }),
    rightsIn(folder).catch(ignoring("permission_denied")),
    // Not the cached ones, which would miss a link that was just made.
    loadLinks(),
    grantsIn(root).then((all) => all ?? grantsIn(folder)),
  ]);
  const failure = gaps.find(({ cut }) => !cut);
  if (failure) throw new Error(failure.text);

  const readers = [...bucket.permissions.map((one) => ({ ...one, path: root })), ...(folders?.grants ?? [])]
    .filter(({ name, actions }) => actions & READ && name !== account.value?.name)
    .map(({ path, name }) => ({ path, who: granteeName(name) }));
  if (!rights?.manage) readers.push({ path: root, who: `${bucket.ownerName}, and whoever has access to ${name}` });
  if (bucket.publish !== "DAG_PROFILE_UNSPECIFIED")
    readers.push({ path: root, who: "Anyone on IPFS, because this bucket publishes its files" });
  for (const { path, user, upload, ended } of links)
    if (!upload && !ended) readers.push({ path, who: `Anyone with ${user}'s link to ${path.replace(/^\/|\/$/g, "")}` });
  if (bucket.public || bucket.publicFiles) {
    const paths = transfers.flatMap(({ from, to }) => [to, from]).filter((path) => path.startsWith(root));
    const places = new Set(paths.map((path) => (path.endsWith("/") ? path : parentOf(path))));
    for (const place of [...places].slice(0, MAX_PUBLIC_CHECKS)) {
      const { paths } = await call("ListPublicFiles", { path: place });
      for (const path of paths) if (path.endsWith("/")) readers.push({ path, who: granteeName(EVERYONE) });
    }
  }
  return readers;
}

/** Asks only if somebody gains access, or may. @param {string} title @param {string} action @param {Transfer[]} transfers */
export async function acceptsReaders(title, action, transfers) {
  if (!transfers.length) return true;
  let fields;
  try {
    const gained = newReaders(transfers, await readersOf(transfers));
    if (!gained.length) return true;
    fields = html`
      <p>That place is shared, so more people will be able to open the files:</p>
      <ul class="problem-list readers">
        ${gained.slice(0, MAX_NAMED).map((who) => html`<li>${icon("users")}${userText(who)}</li>`)}
        ${gained.length > MAX_NAMED && html`<li>and ${gained.length - MAX_NAMED} more</li>`}
      </ul>`;
  } catch (error) {
    fields = html`<p>It is not known who can open what you put there. ${errorText(error)}</p>`;
  }
  return Boolean(await askForm(`${title}?`, { action: `${action} anyway`, fields, submit: () => true }));
}
