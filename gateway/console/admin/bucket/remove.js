// Asks before a bucket is deleted.
import { isAdmin } from "../../lib/api.js";
import { bucketOf, href, route } from "../../lib/route.js";
import { confirmByName } from "../../ui/overlays.js";

/** @param {string} name */
export const askToDelete = (name) =>
  confirmByName({
    action: "Delete",
    name,
    effect:
      "Its sharing, its rules and its unfinished uploads end for good. If its trash has files, its owner can restore the " +
      "bucket until they expire.",
    command: isAdmin() ? `dfsctl bucket rm ${name}` : "",
    async run() {
      const { deleteBucket } = await import("../../files/operations/delete-bucket.js");
      // Emptying its trash can take so long that the user has gone elsewhere.
      if ((await deleteBucket(name)) && bucketOf(route.value.path) === name) location.assign(href("buckets"));
    },
  });
