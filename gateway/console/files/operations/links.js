// What becomes of links and grants when their files go. The server moves and ends those of feature level 11. Older ones name a
// path, and would give the files of a later folder with that name, so the page ends them.
import { call, ignoring } from "../../lib/api.js";
import { count, errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { covers, forgetLinks, recentLinks } from "../../sharing/exposure.js";

/** @import { Chain } from "./plan.js" */
/** @typedef {{links: {path: string, user: string}[], grants: {path: string, name: string}[], more?: number}} Ended */

const NOTES = {
  move: "Links and people's access follow a folder. They end for good if it is merged with a folder of its name or leaves its bucket, and so do links from before version 1.0.",
  delete:
    "If a folder is shared, its links and its subfolders' links stop working for good, and people may lose access.",
};

/** For the dialog that asks. @param {import("../listing.js").Entry[]} entries @param {keyof typeof NOTES} verb */
export const linksNote = (entries, verb) =>
  entries.some(({ isFolder }) => isFolder) && html`<small>${NOTES[verb]}</small>`;

/** @param {Ended} ended */
export const endedTexts = ({ links, grants, more }) => [
  ...links.map(({ user, path }) => `The link of ${user} to ${path} has ended.`),
  ...grants.map(({ name, path }) => `The access of ${name} to ${path} has ended.`),
  ...(more ? [`So have ${count(more)} more links or shares with people.`] : []),
];

/** The file or folder that a chain moves, unless it moves none. @param {Chain} chain */
const movedBy = ([first, second]) =>
  first.action === "rename" || first.action === "folder" || second?.action === "delete" ? first.from : undefined;

/**
 * The links to files that these moves will break, and that the server does not name: those from before feature level 11, and those
 * of files that leave their bucket. Null: unknown.
 * @param {Chain[]} chains
 */
export async function linksAtRisk(chains) {
  const moves = chains.filter(movedBy);
  const found = moves.length ? await recentLinks().catch(() => null) : { links: [] };
  /** @param {dfs.LinkInfo} link */
  const breaks = ({ path, bound, ended }) =>
    !ended &&
    !path.endsWith("/") &&
    moves.some(([first]) => covers(first.from, path) && (!bound || first.action === "copy"));
  return found?.links.filter(breaks).map(({ path, user }) => ({ path, user })) ?? null;
}

/** A text for each of those that these chains, which are done, have broken. @param {Ended["links"] | null} atRisk @param {Chain[]} chains */
export function brokenTexts(atRisk, chains) {
  const moved = chains.flatMap((chain) => movedBy(chain) ?? []);
  if (!atRisk)
    return moved.length ? ["Links to the files could not be looked up, so some may have ended unnamed."] : [];
  const broken = atRisk.filter(({ path }) => moved.some((from) => covers(from, path)));
  if (broken.length) forgetLinks();
  return broken.map(({ user, path }) => `The link of ${user} to ${path} could not follow, and no longer works.`);
}

/** This folder and those below it, if they have links, as far as the user may know. @param {string} path */
async function linkedFolders(path) {
  const paths = [];
  let cursor = "";
  do {
    const page = await call("ListFolderLinks", { path, cursor }).catch(ignoring("permission_denied", "unimplemented"));
    paths.push(...(page?.links ?? []).filter(({ ended }) => !ended).map((link) => link.path));
    cursor = page?.nextCursor ?? "";
  } while (cursor);
  return paths;
}

/** @param {string} path */
export const hasLinks = async (path) => (await linkedFolders(path)).length > 0;

/** The same for links and grants. @param {string} path */
export async function sharedFolders(path) {
  const found = await call("ListFolderGrants", { path }).catch(ignoring("permission_denied", "unimplemented"));
  const paths = [...(await linkedFolders(path)), ...(found?.grants ?? []).map((grant) => grant.path)];
  return paths.filter((shared) => shared.startsWith(path));
}

/** The warnings are about what still works, or may. @param {string} folder */
export async function endSharing(folder) {
  const effect = "whatever is put there later, until it is ended under Shared";
  /** @param {string} why */
  const unknown = (why) =>
    `A share link to ${folder} may stay, and so may people's access (${why}). It would give ${effect}.`;
  try {
    const { ended, endedGrants, kept, keptGrants, incomplete } = await call("EndFolderLinks", { path: folder });
    forgetLinks();
    const warnings = [
      ...kept.map(({ user, path, why }) => `The share link of ${user} to ${path} stays (${why}). It gives ${effect}.`),
      ...keptGrants.map(
        ({ name, path, why }) => `The access of ${name} to ${path} stays (${why}). It gives ${effect}.`,
      ),
      ...(incomplete ? [unknown(incomplete)] : []),
    ];
    return { links: ended, grants: endedGrants, warnings };
  } catch (error) {
    return { links: [], grants: [], warnings: [unknown(errorText(error))] };
  }
}
