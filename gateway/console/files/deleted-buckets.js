// Deleted buckets that the user can restore, below the others on the start page.
import { call, hasCode } from "../lib/api.js";
import { bytes, date } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field } from "../ui/forms.js";
import { formDialog } from "../ui/overlays.js";
import { button, card, table, userText } from "../ui/widgets.js";

/** @param {dfs.DeletedBucket} bucket */
function restore({ name, bucketId }) {
  formDialog(`Restore ${name}`, {
    action: "Restore",
    fields: html`
      <p>The bucket comes back private, without its links, sharing and rules. You can then restore its files from its trash.</p>
      ${field("Name", "to", { required: true, defaultValue: name })}`,
    async submit({ to }) {
      const restored = await call("RestoreBucket", { bucket: name, bucketId, to: to.trim() }).catch((error) => {
        throw hasCode(error, "already_exists") ? new Error("that name is taken: choose another one") : error;
      });
      location.hash = href("trash", `/${restored.name}/`);
    },
  });
}

export function DeletedBuckets() {
  const { buckets = [], nextCursor } = useLoad(() => call("ListDeletedBuckets", {}), []).data ?? {};
  if (!buckets.length) return null;
  const newestFirst = buckets.toSorted((one, other) => Number(other.deletedUnixMs) - Number(one.deletedUnixMs));
  return card("Deleted buckets", [
    html`<p class="muted">Each can be restored until the files in its trash have expired.
      ${nextCursor && " dfsctl bucket ls --deleted may list more."}</p>`,
    table(newestFirst, ({ bucketId }) => bucketId, [
      ["Name", ({ name }) => userText(name), "grow"],
      ["Owner", ({ ownerName }) => userText(ownerName), "wide"],
      ["Deleted", ({ deletedUnixMs }) => date(deletedUnixMs)],
      ["In its trash", ({ trash }) => bytes(trash?.bytes ?? 0), "number wide"],
      ["Actions", (bucket) => button("Restore", () => restore(bucket)), "actions"],
    ]),
  ]);
}
