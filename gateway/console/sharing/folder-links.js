// A folder's share link names a prefix, so it would give the files of a later folder with that name. It ends when the folder goes.
import { call } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";

/** @import { Entry } from "../files/listing.js" */

/** For the dialog that asks. @param {Entry[]} entries */
export const linksNote = (entries) =>
  entries.some(({ file }) => !file) &&
  html`<p>All share links to a folder, and to the folders in it, end for good. That includes those of other users.</p>`;

/** Ends the links of each folder once one of its files has gone: work that is refused leaves them, and stopped work does not. */
export class FolderLinks {
  ended = 0;
  /** About links that still work, or may. @type {string[]} */
  warnings = [];
  /** @type {Map<string, Promise<void>>} */
  #endings = new Map();

  /** @param {Entry[]} entries */
  constructor(entries) {
    this.folders = entries.filter(({ file }) => !file).map(({ path }) => path);
  }

  /** @param {string} path Of a file that was moved or deleted. */
  async fileGone(path) {
    const folder = this.folders.find((folder) => path.startsWith(folder));
    if (!folder) return;
    if (!this.#endings.has(folder)) this.#endings.set(folder, this.#end(folder));
    await this.#endings.get(folder);
  }

  /** @param {string} path */
  async #end(path) {
    const effect = "whatever is put there later, until its maker removes it under Links";
    /** @param {string} why */
    const unknown = (why) => this.warnings.push(`A share link to ${path} may stay (${why}). It would give ${effect}.`);
    try {
      const { ended, kept, incomplete } = await call("EndFolderLinks", { path });
      this.ended += ended;
      for (const { user, path, why } of kept) {
        this.warnings.push(`The share link of ${user} to ${path} stays (${why}). It gives ${effect}.`);
      }
      if (incomplete) unknown(incomplete);
    } catch (error) {
      unknown(errorText(error));
    }
  }
}
