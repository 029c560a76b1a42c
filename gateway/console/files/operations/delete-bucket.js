// Deletes a bucket, and with the user's consent the past versions that keep it from going.
import { call, hasCode } from "../../lib/api.js";
import { errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { reloadViews } from "../../lib/state.js";
import { toast } from "../../ui/overlays.js";
import { confirm } from "./ask.js";
import { firstPage } from "./lookup.js";
import { runOperation } from "./run.js";

/** Whether it is gone. It throws only before it opens its own dialog, so a form can show the error. @param {string} name */
export async function deleteBucket(name) {
  if (await deleteIfEmpty(name)) return true;
  const path = `/${name}/`;
  const { entries, position } = await firstPage(path);
  if (entries.length) throw new Error("this bucket still has files: move or delete them first");
  const effect = html`
    <p>This bucket has no files left, but its trash still has some. To delete the bucket, they and all their earlier versions are
      deleted for good. This cannot be undone.</p>`;
  if (!(await confirm(`Empty the trash of ${name}?`, "Empty trash and delete", effect))) return false;
  try {
    const { isComplete } = await runOperation({
      title: `Emptying the trash of ${name}`,
      verb: "deleted for good",
      items: [{ method: "PurgeTrash", request: { path, position, withMoved: true } }],
    });
    if (!isComplete) return false;
    await call("DeleteBucket", { name });
    toast(`Bucket ${name} deleted`);
    return true;
  } catch (error) {
    toast(errorText(error), true);
    reloadViews();
    return false;
  }
}

/** False if the bucket is not empty. @param {string} name */
async function deleteIfEmpty(name) {
  try {
    await call("DeleteBucket", { name });
    return true;
  } catch (error) {
    if (!hasCode(error, "bucket_not_empty")) throw error;
    return false;
  }
}
