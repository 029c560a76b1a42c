// The buckets that the user owns or that are shared with the user.
import { usageMeter } from "../admin/quota.js";
import { account, call } from "../lib/api.js";
import { count, policyName } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field } from "../ui/forms.js";
import { icon } from "../ui/icons.js";
import { formDialog } from "../ui/overlays.js";
import { badge, button, emptyState, pageHeader, pager, table, userText, whenLoaded } from "../ui/widgets.js";
import { PAGE_ROWS } from "./listing.js";

/** No change feed tells of buckets. */
const POLL_MS = 5000;

function createBucket() {
  formDialog("New bucket", {
    action: "Create",
    fields: field("Name", "name", { required: true }, "3 to 63 lowercase letters, digits and hyphens."),
    async submit({ name }) {
      const bucket = await call("CreateBucket", { name: name.trim() });
      location.hash = href("files", `/${bucket.name}/`);
    },
  });
}

/** @param {dfs.Bucket[]} buckets */
const bucketTable = (buckets) =>
  table(buckets, ({ name }) => name, [
    [
      "Bucket",
      ({ name }) => html`<a class="entry" href=${href("files", `/${name}/`)}>${icon("bucket")}${name}</a>`,
      "grow",
    ],
    ["Owner", ({ ownerName }) => userText(ownerName), "wide"],
    ["Redundancy", ({ policy }) => badge(policyName(policy)), "wide"],
    ["Files", ({ usage }) => usage && count(usage.stored?.files ?? 0), "number wide"],
    ["Size", ({ usage }) => (usage ? usageMeter(usage) : "Shared with you"), "number"],
  ]);

/** @param {import("../lib/route.js").Route} route */
export function Buckets({ query: { cursor } }) {
  const loaded = useLoad(() => call("ListBuckets", { cursor, limit: PAGE_ROWS }), [cursor], POLL_MS);
  const create =
    account.value?.role !== "ROLE_READONLY" && button("New bucket", createBucket, { icon: "plus", kind: "primary" });
  const list = whenLoaded(loaded, ({ buckets, nextCursor }) => [
    buckets.length || nextCursor
      ? bucketTable(buckets)
      : emptyState(
          "bucket",
          "No buckets yet",
          "Files live in buckets. Create one, or ask a colleague to share theirs.",
        ),
    pager(cursor && href("buckets"), nextCursor && href("buckets", "", { cursor: nextCursor })),
  ]);
  return html`${pageHeader("Files", "Your buckets, and those shared with you", create)}<div class="card">${list}</div>`;
}
