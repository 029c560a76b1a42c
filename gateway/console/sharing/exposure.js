// Loads what is shared, linked, published or public. Every list is bounded, and `gaps` says what may be missing.
import { account, call, hasCode, ignoring } from "../lib/api.js";
import { errorText, shown } from "../lib/format.js";
import { bucketOf, keyOf } from "../lib/route.js";

/** Of each list, times `depth`. */
const PAGES = 5;
/** Links are kept for this multiple of the time that they took to load. */
const KEPT_PER_LOAD_TIME = 10;
const MAX_KEPT_MS = 30_000;

/** `cut`: a greater `depth` would find more. @typedef {{text: string, cut: boolean}} Gap */
/** `whole`: all below it can be read. @typedef {{path: string, access: dfs.AccessEntry, whole: boolean}} PublicPath */
/** @typedef {{links: dfs.LinkInfo[], terms?: dfs.NewLinkTerms, gaps: Gap[]}} Links */
/**
 * @typedef {object} Exposure
 * @property {dfs.Rights} rights
 * @property {dfs.Bucket} [bucket] Only for those who manage it.
 * @property {dfs.FolderGrant[]} grants
 * @property {(dfs.PublicationInfo & {cids: number})[]} publications The newest of each path, and how many CIDs the path has.
 * @property {PublicPath[]} publicPaths
 * @property {dfs.AccessEntry[]} report Who has access to the whole bucket. Only for managers, and only if `recursive`.
 * @property {Gap[]} gaps
 */

/** Whether `path` is `outer`, or lies in that folder. @type {(outer: string, path: string) => boolean} */
export const covers = (outer, path) => (outer.endsWith("/") ? path.startsWith(outer) : path === outer);

/** @param {string} folder */
export const rightsIn = async (folder) =>
  (await call("List", { bucket: bucketOf(folder), prefix: keyOf(folder), limit: 1 })).rights;

/** Reads lists, and notes those that it could not read to their end. */
export class Survey {
  /** @type {Gap[]} */
  gaps = [];

  constructor(depth = 1) {
    this.pages = PAGES * depth;
  }

  /** @param {string} what @param {unknown} error */
  failed(what, error) {
    this.gaps.push({ text: `${shown(what)} could not be listed. ${errorText(error)}`, cut: false });
  }

  /**
   * @template T
   * @param {string} what
   * @param {(cursor: string) => Promise<[items: T[], next: string]>} page
   */
  async list(what, page, pages = this.pages) {
    /** @type {T[]} */
    const found = [];
    try {
      for (let [count, cursor] = [0, ""]; count < pages; count++) {
        const [items, next] = await page(cursor);
        found.push(...items);
        if (!next) return found;
        cursor = next;
      }
      this.gaps.push({ text: `${shown(what)}: there was more than could be checked at once.`, cut: true });
    } catch (error) {
      this.failed(what, error);
    }
    return found;
  }
}

/**
 * The caller's links, also ended ones, and the working or suspended links of others wherever the caller may delete.
 * @param {string} [path] The terms are those of a new link to this.
 * @returns {Promise<Links>}
 */
export async function loadLinks(depth = 1, path = undefined) {
  const survey = new Survey(depth);
  const [own, all] = await Promise.all([
    call("ListLinks", { path }),
    survey.list("Links of other users", async (cursor) => {
      const request = { everywhere: true, withFiles: true, cursor };
      const page = await call("ListFolderLinks", request).catch(ignoring("permission_denied"));
      return [page?.links ?? [], page?.nextCursor ?? ""];
    }),
  ]);
  const links = [
    ...own.links,
    ...all.filter(({ user, ended, suspended }) => user !== account.value?.name && (!ended || suspended)),
  ];
  links.sort((one, other) => Number(other.createdUnixMs) - Number(one.createdUnixMs));
  return { links, terms: own.newLinks, gaps: survey.gaps };
}

/** @type {{user?: string, until: number, links: Promise<Links>} | undefined} */
let kept;

/** After a link was made or ended. */
export function forgetLinks() {
  kept = undefined;
}

/** The server walks all links of the cluster, so where that is slow it is not asked for each folder. */
export function recentLinks() {
  const user = account.value?.name;
  const begun = performance.now();
  if (kept && kept.user === user && begun < kept.until) return kept.links;
  const fresh = { user, until: begun + MAX_KEPT_MS, links: loadLinks() };
  fresh.links.then(() => {
    fresh.until = Math.min(fresh.until, begun + (performance.now() - begun) * KEPT_PER_LOAD_TIME);
  }, forgetLinks);
  kept = fresh;
  return fresh.links;
}

/**
 * All but links, at and below a folder, as far as the caller may know it. Managers also get the grants above.
 * @param {string} folder
 * @param {dfs.Rights} rights
 * @param {{recursive: boolean, depth?: number}} reach `recursive`: also the public files of the folders below.
 * @returns {Promise<Exposure>}
 */
export async function loadExposure(folder, rights, { recursive, depth }) {
  const [survey, name, place] = [new Survey(depth), bucketOf(folder), folder.slice(1, -1)];
  const managed = async () => {
    if (!rights.manage) return { publicPaths: [] };
    const [bucket] = await survey.list(`People in ${place}`, async () => [[await call("GetBucket", { name })], ""]);
    if (!bucket?.public && !bucket?.publicFiles) return { bucket, publicPaths: [] };
    const publicPaths = await survey.list(`Public files in ${place}`, async (cursor) => {
      const page = await call("ListPublicFiles", { path: folder, recursive, cursor });
      const found = page.entries.flatMap(({ path, access }) =>
        access ? [{ path, access, whole: page.paths.includes(path) }] : [],
      );
      return [found, page.nextCursor];
    });
    return { bucket, publicPaths };
  };
  const [ofManager, report, grants, publications] = await Promise.all([
    managed(),
    survey.list(`Policies and ACLs of ${place}`, async (cursor) => {
      if (!rights.manage || !recursive) return [[], ""];
      const page = await call("ExplainAccess", { path: folder, cursor, withoutLinks: true });
      return [page.entries, page.nextCursor];
    }),
    survey.list(`Shared folders in ${place}`, async () => {
      if (!rights.manage && !rights.delete) return [[], ""];
      return [(await call("ListFolderGrants", { path: rights.manage ? `/${name}/` : folder })).grants, ""];
    }),
    survey.list(`Published files in ${place}`, async (page) => {
      const found = await call("ListPublications", { prefix: folder, page, followRenames: true }).catch((error) => {
        if (rights.manage || !hasCode(error, "permission_denied")) throw error;
      });
      return [found?.publications ?? [], found?.nextPage ?? ""];
    }),
  ]);
  const readable = publications.filter(({ deleted, storedBytes, dataBytes }) => !deleted && storedBytes === dataBytes);
  const newest = [...Map.groupBy(readable, ({ path }) => path).values()].map((ofPath) => ({
    ...ofPath[0],
    cids: new Set(ofPath.map(({ root }) => root)).size,
  }));
  return { rights, ...ofManager, report, grants, publications: newest, gaps: survey.gaps };
}
