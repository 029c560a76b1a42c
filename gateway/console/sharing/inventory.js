// All that is exposed in the caller's buckets and shared folders, and what is shared with the caller.
import { account, call, isAdmin } from "../lib/api.js";
import { bucketOf } from "../lib/route.js";
import { loadExposure, loadLinks, rightsIn, Survey } from "./exposure.js";

/** Times `depth`. Each costs up to six calls. */
const MAX_PLACES = 50;
const AT_ONCE = 3;

/** @typedef {{path: string, ownerName: string, rights?: dfs.Rights}} Place */

/** @param {Survey} survey @returns {Promise<Place[][]>} */
const bucketsAndFolders = (survey) =>
  Promise.all([
    survey.list("Your buckets", async (cursor) => {
      const { buckets, nextCursor } = await call("ListBuckets", { cursor });
      return [buckets.map(({ name, ownerName }) => ({ path: `/${name}/`, ownerName })), nextCursor];
    }),
    survey.list("Folders that are shared with you", async (cursor) => {
      const { folders, nextCursor } = await call("ListSharedFolders", { cursor });
      return [folders, nextCursor];
    }),
  ]);

/** @param {number} depth @param {AbortSignal} signal */
export async function loadInventory(depth, signal) {
  const survey = new Survey(depth);
  const [{ links, gaps }, [buckets, folders]] = await Promise.all([loadLinks(depth), bucketsAndFolders(survey)]);
  const known = new Set(buckets.map(({ path }) => bucketOf(path)));
  /** @param {Place} place */
  const isOwn = ({ ownerName }) => ownerName === account.value?.name;
  const ofOthers = buckets.filter((bucket) => !isOwn(bucket));
  const places = [...buckets.filter(isOwn), ...ofOthers, ...folders.filter(({ path }) => !known.has(bucketOf(path)))];
  const limit = MAX_PLACES * depth;
  if (places.length > limit)
    survey.gaps.push({ text: `Only ${limit} of ${places.length} buckets and shared folders were checked.`, cut: true });

  /** @type {import("./exposure.js").Exposure[]} */
  const inOrder = [];
  const queue = places.slice(0, limit).entries();
  const work = async () => {
    for (const [index, place] of queue) {
      signal.throwIfAborted();
      try {
        place.rights ??= await rightsIn(place.path);
        if (!place.rights) throw new Error("the server is of an older release");
        inOrder[index] = await loadExposure(place.path, place.rights, { recursive: true, depth });
      } catch (error) {
        survey.failed(`What is shared in ${place.path.slice(1, -1)}`, error);
      }
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  const exposures = inOrder.filter(Boolean);
  return {
    links,
    exposures,
    // An administrator sees all buckets, whether they are shared or not.
    received: isAdmin() ? folders : [...ofOthers, ...folders],
    gaps: [...gaps, ...survey.gaps, ...exposures.flatMap((exposure) => exposure.gaps)],
  };
}
