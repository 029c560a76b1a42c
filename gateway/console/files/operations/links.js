// A folder's share links and grants name its path, so they would give the files of a later folder with that name. They end when
// the folder goes, except that a rename by the cluster takes the grants along.
import { call } from "../../lib/api.js";
import { errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { forgetLinks } from "../../sharing/exposure.js";

/** For the dialog that asks. @param {import("../listing.js").Entry[]} entries */
export const linksNote = (entries) =>
  entries.some(({ isFolder }) => isFolder) &&
  html`<small>If a folder is shared, its links and its subfolders' links stop working for good, and people may lose access.</small>`;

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
    return { links: 0, grants: 0, warnings: [unknown(errorText(error))] };
  }
}
