// The settings of a bucket: `?tab=` names the section.
import { h } from "preact";
import { useRef } from "preact/hooks";
import { breadcrumbs, bucketTabs } from "../files/listing.js";
import { call } from "../lib/api.js";
import { html } from "../lib/html.js";
import { bucketOf, href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { People } from "../sharing/people.js";
import { card, notice, pageHeader, whenLoaded } from "../ui/widgets.js";
import { Cors } from "./bucket/cors.js";
import { General } from "./bucket/general.js";
import { Lifecycle } from "./bucket/lifecycle.js";
import { Lock } from "./bucket/lock.js";
import { Notifications } from "./bucket/notifications.js";
import { Policy } from "./bucket/policy.js";
import { Tags } from "./bucket/tags.js";

/** Only during a conversion, because each of an administrator's reads leaves an audit record. */
const POLL_MS = 3000;

/** @param {{bucket: dfs.Bucket}} props */
const Access = ({ bucket }) =>
  card("People", html`<div class="padded stack">${h(People, { path: `/${bucket.name}/` })}</div>`);

/** @type {[tab: string, label: string, import("preact").FunctionComponent<{bucket: dfs.Bucket}>][]} */
const TABS = [
  ["", "General", General],
  ["access", "Access", Access],
  ["lifecycle", "Lifecycle", Lifecycle],
  ["policy", "Policy and public access", Policy],
  ["lock", "Object Lock", Lock],
  ["cors", "CORS", Cors],
  ["notifications", "Notifications", Notifications],
  ["tags", "Tags", Tags],
];

/** @param {dfs.Bucket} bucket @param {string | undefined} tab */
function sections(bucket, tab) {
  // Only those who manage a bucket get its usage.
  if (!bucket.usage)
    return [notice("info", "Only those who manage this bucket can change its settings."), h(General, { bucket })];
  const [current, , Section] = TABS.find(([name]) => name === tab) ?? TABS[0];
  const links = TABS.map(
    ([tab, label]) =>
      html`<a href=${href("settings", `/${bucket.name}/`, { tab })} aria-current=${tab === current && "page"}>${label}</a>`,
  );
  return html`
    <div class="admin-settings">
      <nav aria-label="Bucket settings">${links}</nav>
      <div class="stack">${h(Section, { bucket })}</div>
    </div>`;
}

/** @param {import("../lib/route.js").Route} route */
export function BucketSettings({ path, query }) {
  const name = bucketOf(path);
  const isConverting = useRef(false);
  const load = async () => {
    const bucket = await call("GetBucket", { name });
    isConverting.current = !!bucket.conversion;
    return bucket;
  };
  const loaded = useLoad(load, [], isConverting.current ? POLL_MS : 0);
  return [
    breadcrumbs(path),
    pageHeader(name, null),
    bucketTabs("Settings", path),
    whenLoaded(loaded, (bucket) => sections(bucket, query.tab)),
  ];
}
