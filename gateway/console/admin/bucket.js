// The settings of a bucket: `?tab=` names the section.
import { h } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { breadcrumbs, bucketTabs } from "../files/listing.js";
import { call } from "../lib/api.js";
import { html } from "../lib/html.js";
import { bucketOf, href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { People } from "../sharing/people.js";
import { icon } from "../ui/icons.js";
import { card, notice, pageHeader, whenLoaded } from "../ui/widgets.js";
import { Cors } from "./bucket/cors.js";
import { General } from "./bucket/general.js";
import { Lifecycle } from "./bucket/lifecycle.js";
import { Lock } from "./bucket/lock.js";
import { Notifications } from "./bucket/notifications.js";
import { Policy } from "./bucket/policy.js";
import { Tags } from "./bucket/tags.js";
import { linkPolicyCard } from "./link-policy.js";

/** Only during a conversion, because each of an administrator's reads leaves an audit record. */
const POLL_MS = 3000;

/** @param {{bucket: dfs.Bucket}} props */
const Access = ({ bucket }) => [
  card("People", html`<div class="padded stack">${h(People, { path: `/${bucket.name}/` })}</div>`),
  linkPolicyCard(bucket.name, bucket),
];

/** @import { FunctionComponent } from "preact" */
/** @type {[tab: string, label: string, import("../ui/icons.js").IconName, FunctionComponent<{bucket: dfs.Bucket}>][]} */
const TABS = [
  ["", "General", "settings", General],
  ["access", "Access", "users", Access],
  ["policy", "Policy", "shield", Policy],
  ["lifecycle", "Lifecycle", "clock", Lifecycle],
  ["lock", "Object Lock", "lock", Lock],
  ["cors", "CORS", "globe", Cors],
  ["notifications", "Notifications", "bell", Notifications],
  ["tags", "Tags", "tag", Tags],
];

/** @param {{bucket: dfs.Bucket, tab: string | undefined}} props */
function Sections({ bucket, tab }) {
  const [current, , , Section] = TABS.find(([name]) => name === tab) ?? TABS[0];
  const nav = useRef(/** @type {HTMLElement | null} */ (null));
  // On a phone the links are one row that scrolls.
  useLayoutEffect(() => {
    nav.current?.querySelector("[aria-current=page]")?.scrollIntoView({ block: "nearest", inline: "center" });
  }, [current]);
  const links = TABS.map(
    ([tab, label, name]) => html`
      <a href=${href("settings", `/${bucket.name}/`, { tab })} aria-current=${tab === current && "page"}>${icon(name)}${label}</a>`,
  );
  return html`
    <div class="admin-settings">
      <nav ref=${nav} aria-label="Bucket settings">${links}</nav>
      <div class="stack">${h(Section, { bucket })}</div>
    </div>`;
}

/** @param {dfs.Bucket} bucket */
const readOnly = (bucket) => html`
  <div class="admin-column stack">
    ${notice("info", "Only those who manage this bucket can change its settings.")}${h(General, { bucket })}
  </div>`;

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
    // Only those who manage a bucket get its usage.
    whenLoaded(loaded, (bucket) => (bucket.usage ? h(Sections, { bucket, tab: query.tab }) : readOnly(bucket))),
  ];
}
