// The page Shared: all that is exposed, by kind and each with its way to end it, and what is shared with the user.
import { useState } from "preact/hooks";
import { call } from "../lib/api.js";
import { count, date, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, href, nameOf, parentOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { badge, button, emptyState, notice, pageHeader, tabs, userText, whenLoaded } from "../ui/widgets.js";
import { loadInventory } from "./inventory.js";
import { endButton, granteeSymbol, itemList, place } from "./items.js";
import { linkParts } from "./link-row.js";
import { allGrants, revoke, setAccess } from "./people.js";
import { admittedByRules } from "./public.js";
import { unpublish } from "./publication.js";
import { entryItem } from "./report.js";
import { EVERYONE, granteeName, roleName, roleNameOf } from "./roles.js";

/** @import { Exposure, Gap } from "./exposure.js" */
/** @import { Ending, Item } from "./items.js" */
/** @typedef {Awaited<ReturnType<typeof loadInventory>>} Inventory */

const MAX_GAPS_SHOWN = 5;
const DEEPER = 4;

/** @param {dfs.Bucket} bucket @returns {Ending} */
function closing({ name, permissions }) {
  if (permissions.some((permission) => permission.name === EVERYONE))
    return {
      action: "Make private",
      of: name,
      effect: `The bucket ${name} is no longer shared with everyone. Links and the people whom you have added keep their access.`,
      done: "No longer shared with everyone",
      run: () => setAccess(`/${name}/`, EVERYONE, 0),
    };
  const block = { refuseLists: true, ignoreLists: true, refusePolicy: true, restrictBucket: true };
  return {
    action: "Block public access",
    of: name,
    effect: `This closes all public and published files of ${name}. ACLs for all users stop counting, and a policy that allows something to everyone then allows nothing to anyone. Links and the people whom you have added keep their access.`,
    done: "Public access blocked",
    run: () => call("SetBucketAccess", { name, setting: "ACCESS_SETTING_PUBLIC_ACCESS_BLOCK", block }),
  };
}

/** @param {Exposure} exposure @returns {Item[]} */
function publicItems({ bucket, publicPaths }) {
  if (!bucket) return [];
  // As at Amazon, a public access block does not stop a policy that names networks.
  const ending = !bucket.publicToNetworks && closing(bucket);
  const controls =
    !ending && html`<a class="button" href=${href("settings", `/${bucket.name}/`, { tab: "policy" })}>Edit policy</a>`;
  return publicPaths.map(({ path, access }, index) => ({
    ...entryItem(access),
    key: path,
    ...place(path),
    // A public bucket's own row comes first, and closes all.
    ...((!bucket.public || index === 0) && { ending, controls }),
  }));
}

/** @param {Exposure} exposure @returns {Item[]} */
const ruleItems = ({ bucket, report }) =>
  admittedByRules(report)
    .map(entryItem)
    .map((item) => ({
      ...item,
      key: `${item.key} ${bucket?.name}`,
      details: [bucket && place(`/${bucket.name}/`).title, ...(item.details ?? [])],
    }));

/** The files of a published folder are publications too, and end with it. @param {Exposure} exposure @returns {Item[]} */
function publishedItems({ bucket, publications, rights }) {
  const folders = new Set(publications.filter(({ folder }) => folder).map(({ path }) => path));
  /** @type {(path: string) => boolean} */
  const isInFolder = (path) => parentOf(path).length > 1 && (folders.has(parentOf(path)) || isInFolder(parentOf(path)));
  const items = publications
    .filter(({ path }) => !isInFolder(path))
    .map(({ path, folder, user, unixMs, current, cids }) => ({
      key: path,
      ...place(path),
      details: [
        user && ["By ", userText(user)],
        date(unixMs),
        !current && "An older version",
        cids > 1 && `${count(cids)} CIDs`,
      ],
      ending: (rights.manage || rights.publish) && {
        action: "Unpublish",
        of: nameOf(path),
        effect: `This ends the publication of ${folder ? "the folder and of all that is in it" : "all versions of the file"}. Copies that others have fetched stay.`,
        run: () => unpublish(path),
      },
    }));
  if (!bucket || bucket.publish === "DAG_PROFILE_UNSPECIFIED") return items;
  const ending = {
    action: "Stop publishing",
    of: bucket.name,
    effect: "New files are no longer published. Those that are published stay so.",
    done: "New files are no longer published",
    run: () => call("SetBucket", { name: bucket.name, publish: "DAG_PROFILE_UNSPECIFIED" }),
  };
  return [{ key: bucket.name, ...place(`/${bucket.name}/`), details: ["Publishes every new file"], ending }, ...items];
}

/** @param {Exposure} exposure @returns {Item[]} */
const peopleItems = ({ bucket, grants, rights }) =>
  allGrants(bucket, grants)
    .filter(({ name }) => name !== EVERYONE)
    .map((grant) => {
      const { path, name, group, actions } = grant;
      const of = `${name} from ${nameOf(path)}`;
      const ending = {
        action: "Remove",
        of,
        effect: "Only those who manage the bucket can give this access again.",
        done: "Access removed",
        run: () => setAccess(path, name, 0),
      };
      return {
        key: `${name} ${path}`,
        symbol: granteeSymbol(grant),
        title: html`<strong>${userText(granteeName(name))}</strong>${group && html` <span class="muted">Group</span>`}`,
        details: [roleName(actions), place(path).title],
        ...(rights.manage ? { controls: endButton("Remove", `Remove ${of}`, () => revoke(grant)) } : { ending }),
      };
    });

/** With the icons of the rows' marks. @type {Record<string, [import("../ui/icons.js").IconName, import("../ui/widgets.js").Tone, string]>} */
const AUDIENCES = {
  Public: ["globe", "warn", "Anyone who can reach this server"],
  "Published on IPFS": ["cluster", "warn", "Anyone who knows the address"],
  Links: ["link", "info", "Anyone with the link can download"],
  "File requests": ["inbox", "info", "Anyone with the link can add files"],
  People: ["users", "info", "Users and groups, after logging in"],
  "By policies and ACLs": ["shield", "info", "Users and groups that a policy or a bucket's ACL lets in"],
  "Suspended links": ["clock", "warn", "These work again if their file comes back as it was"],
  "Ended links": ["clock", "plain", "These no longer work"],
};

/** @param {string} title @param {Item[]} items */
function kindCard(title, items) {
  const [symbol, tone, audience] = AUDIENCES[title];
  return html`
    <section key=${title} class="card share-kind" aria-label=${title}>
      <header>
        <span class="avatar ${tone}">${icon(symbol)}</span>
        <div><h2>${title} ${badge(count(items.length))}</h2><small>${audience}</small></div>
      </header>
      ${itemList(title, items)}
    </section>`;
}

/** The widest audience comes first. @param {Inventory} inventory @returns {Record<string, Item[]>} */
function kinds({ exposures, links }) {
  const managed = new Set(exposures.map(({ bucket }) => bucket?.name));
  /** @param {(link: dfs.LinkInfo) => unknown} isWanted */
  const linkItems = (isWanted) =>
    links
      .filter(isWanted)
      .map((link) => ({ ...place(link.path), ...linkParts(link, { manages: managed.has(bucketOf(link.path)) }) }));
  /** Shared folders can lie in each other. @param {(exposure: Exposure) => Item[]} items */
  const eachOnce = (items) => [...new Map(exposures.flatMap(items).map((item) => [item.key, item])).values()];
  return {
    Public: eachOnce(publicItems),
    "Published on IPFS": eachOnce(publishedItems),
    Links: linkItems(({ ended, upload }) => !ended && !upload),
    "File requests": linkItems(({ ended, upload }) => !ended && upload),
    People: eachOnce(peopleItems),
    "By policies and ACLs": eachOnce(ruleItems),
    "Suspended links": linkItems(({ suspended }) => suspended),
    "Ended links": linkItems(({ ended, suspended }) => ended && !suspended),
  };
}

/** @param {Inventory} inventory */
function outgoing(inventory) {
  const cards = Object.entries(kinds(inventory))
    .filter(([, items]) => items.length > 0)
    .map(([title, items]) => kindCard(title, items));
  const title = inventory.gaps.length ? "Nothing was found" : "Nothing is shared";
  const nothing = emptyState("share", title, "Choose Share on a file or folder to give others access.");
  return [
    cards.length ? cards : html`<div class="card">${nothing}</div>`,
    html`<small>Not listed: what the ACLs of single files allow to logged-in users, presigned URLs, and what others share where you may only view.</small>`,
  ];
}

/** @param {Inventory} inventory */
function incoming({ received }) {
  const items = received.map(({ path, ownerName, rights }) => ({
    key: path,
    ...place(path),
    details: [["From ", userText(ownerName)], rights && roleNameOf(rights)],
  }));
  const nothing = emptyState("users", "Nothing is shared with you", "Folders that others share with you appear here.");
  return html`<div class="card">${items.length ? itemList("Shared with you", items) : nothing}</div>`;
}

/** @param {Gap[]} gaps @param {() => void} lookFurther */
const incomplete = (gaps, lookFurther) =>
  gaps.length > 0 &&
  notice(
    "warn",
    [
      html`<strong>This list is incomplete.</strong>`,
      gaps.slice(0, MAX_GAPS_SHOWN).map(({ text }) => html`<p>${text}</p>`),
      gaps.length > MAX_GAPS_SHOWN && html`<p>And ${plural(gaps.length - MAX_GAPS_SHOWN, "more list")}.</p>`,
    ],
    gaps.some(({ cut }) => cut) && button("Look further", lookFurther),
  );

/** @param {import("../lib/route.js").Route} route */
export function Exposed({ query }) {
  const [depth, setDepth] = useState(1);
  const isIncoming = query.tab === "received";
  const loaded = useLoad((signal) => loadInventory(depth, signal), [depth]);
  return [
    pageHeader("Shared", "Who else can reach your files, and what others share with you"),
    tabs(isIncoming ? "Shared with you" : "Shared with others", {
      "Shared with others": href("exposed"),
      "Shared with you": href("exposed", "", { tab: "received" }),
    }),
    whenLoaded(loaded, (inventory) => [
      incomplete(inventory.gaps, () => setDepth(depth * DEEPER)),
      isIncoming ? incoming(inventory) : outgoing(inventory),
    ]),
  ];
}
