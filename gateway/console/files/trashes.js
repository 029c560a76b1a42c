// Trash in the navigation. Each bucket and shared folder has its own, so this page leads to those that the user may open.
import { h } from "preact";
import { account, ignoring, isAdmin } from "../lib/api.js";
import { html } from "../lib/html.js";
import { href, parentOf, replaceRoute } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { rightsIn } from "../sharing/exposure.js";
import { fileIcon } from "../ui/icons.js";
import { emptyState, notice, pageHeader, userText, whenLoaded } from "../ui/widgets.js";
import { allPlaces } from "./list/shared.js";
import { retention } from "./operations/lookup.js";
import { bucketIcon, line, section, tile } from "./tiles.js";
import { Trash } from "./trash.js";

/** Of other users. Each costs a call. */
const MAX_BUCKETS = 100;

/** @param {AbortSignal} signal */
async function load(signal) {
  const { buckets, folders, more } = await allPlaces();
  const own = buckets.filter(({ ownerName }) => ownerName === account.value?.name);
  const foreign = buckets.filter((bucket) => !own.includes(bucket));
  const candidates = foreign.slice(0, MAX_BUCKETS);
  /** @param {dfs.Bucket} bucket */
  const mayOpen = async ({ name }) =>
    isAdmin() || (await rightsIn(`/${name}/`).catch(ignoring("permission_denied", "bucket_not_found")))?.versions;
  const allowed = await Promise.all(candidates.map(mayOpen));
  const others = candidates.filter((_, index) => allowed[index]);
  const shared = folders.filter(({ rights }) => rights?.versions);
  const paths = [...[...own, ...others].map(({ name }) => `/${name}/`), ...shared.map(({ path }) => path)];
  const isCut = more || foreign.length > MAX_BUCKETS;
  if (paths.length === 1 && !isCut && !signal.aborted) replaceRoute(href("trash", paths[0]));
  return { own, others, shared, isCut, isEmpty: !paths.length };
}

/** @param {dfs.Bucket} bucket */
const bucketTile = (bucket) => tile(`/${bucket.name}/`, bucketIcon(), [line([retention(bucket)])], "trash");

/** @param {dfs.SharedFolder} folder */
const folderTile = ({ path }) =>
  tile(path, fileIcon(path), [line([["In ", userText(parentOf(path).slice(1, -1))]])], "trash");

function AllTrashes() {
  const lists = whenLoaded(useLoad(load, []), ({ own, others, shared, isCut, isEmpty }) => [
    isEmpty &&
      html`<div class="card">${emptyState("trash", "You have no trash", "It is for your own buckets, and for folders that you can edit.")}</div>`,
    section("Your buckets", own.map(bucketTile)),
    section(isAdmin() ? "Of other users" : "Shared with you", [...others.map(bucketTile), ...shared.map(folderTile)]),
    isCut && notice("info", "There are more. Open a bucket under Files, and choose Trash in its menu More."),
  ]);
  return [pageHeader("Trash", "Choose where the files were deleted."), lists];
}

/** @param {import("../lib/route.js").Route} route */
export const Trashes = (route) => (route.path.length > 1 ? h(Trash, route) : h(AllTrashes, null));
