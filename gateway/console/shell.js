// The navigation, and the view that the URL names.
import { h } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { usageMeter } from "./admin/quota.js";
import { call, isAdmin } from "./lib/api.js";
import { shown } from "./lib/format.js";
import { html } from "./lib/html.js";
import { href, nameOf, route } from "./lib/route.js";
import { rememberScrolling, restoreScrolling } from "./lib/scroll.js";
import { useLoad, useStore, useTitle } from "./lib/state.js";
import { logOut } from "./login.js";
import { icon } from "./ui/icons.js";
import { lazy } from "./ui/lazy.js";
import { Overlays, report } from "./ui/overlays.js";
import { iconButton, pageHeader, userText } from "./ui/widgets.js";

/** @import { FunctionComponent } from "preact" */
/** @import { Route } from "./lib/route.js" */

/** @type {Record<string, FunctionComponent<Route> & {preload: () => void}>} */
const VIEWS = {
  buckets: lazy(async () => (await import("./files/buckets.js")).Buckets),
  files: lazy(async () => (await import("./files/folder.js")).Folder),
  search: lazy(async () => (await import("./files/search.js")).Search),
  file: lazy(async () => (await import("./files/file.js")).FileView),
  trash: lazy(async () => (await import("./files/trashes.js")).Trashes),
  history: lazy(async () => (await import("./files/history.js")).History),
  activity: lazy(async () => (await import("./files/activity.js")).Activity),
  settings: lazy(async () => (await import("./admin/bucket.js")).BucketSettings),
  exposed: lazy(async () => (await import("./sharing/exposed.js")).Exposed),
  keys: lazy(async () => (await import("./admin/keys.js")).Keys),
  cluster: lazy(async () => (await import("./cluster/overview.js")).Cluster),
  machines: lazy(async () => (await import("./cluster/machines.js")).Machines),
  users: lazy(async () => (await import("./admin/users.js")).Users),
  audit: lazy(async () => (await import("./admin/audit.js")).Audit),
};

/** @typedef {[view: string, icon: import("./ui/icons.js").IconName, label: string]} Section */

/** The first one also has the views of a bucket. @type {Section[]} */
const SECTIONS = [
  ["buckets", "folder", "Files"],
  ["exposed", "share", "Shared"],
  ["trash", "trash", "Trash"],
  ["keys", "user", "Account"],
];
/** @type {Section[]} */
const ADMINISTRATION = [
  ["cluster", "chart", "Cluster"],
  ["machines", "server", "Machines"],
  ["users", "users", "Users"],
  ["audit", "audit", "Audit"],
];

const quiet = { quiet: true };
const HealthMark = lazy(async () => (await import("./cluster/mark.js")).HealthMark, quiet);
const OperationTray = lazy(async () => (await import("./files/operations/tray.js")).OperationTray, quiet);
const UploadTray = lazy(async () => (await import("./files/tray.js")).UploadTray, quiet);

const Unknown = () => pageHeader("There is no such page", html`<a href="#/buckets">Go to your files</a>`);
const Restricted = () => pageHeader("This page is for administrators", html`<a href="#/buckets">Go to your files</a>`);

/** Bookmarks have the former name of `exposed`. @param {Route} route */
const viewOf = ({ view }) => (view === "links" ? "exposed" : view);

rememberScrolling();
// While the login is checked.
VIEWS[viewOf(route.value)]?.preload?.();

function OwnUsage() {
  const usage = useLoad(() => call("WhoAmI", {}), []).data?.usage;
  return html`<div class="own-usage wide">${usage && [html`<strong>Your storage</strong>`, usageMeter(usage)]}</div>`;
}

/** @param {{user: dfs.PrincipalInfo}} props */
export function Shell({ user }) {
  const current = useStore(route);
  const [view, { path }] = [viewOf(current), current];
  const section = [...SECTIONS, ...ADMINISTRATION].find(([name]) => name === view) ?? SECTIONS[0];
  useTitle(path.length > 1 ? shown(nameOf(path)) : section[2]);
  useLayoutEffect(() => {
    document.querySelector("main")?.focus({ preventScroll: true });
    return restoreScrolling();
  }, [view, path, current.query.cursor]);
  /** @param {Section} target */
  const link = ([name, symbol, label]) =>
    html`<a href=${href(name)} aria-current=${name === section[0] && "page"}>${icon(symbol)}${label}</a>`;
  const known = Object.hasOwn(VIEWS, view) ? VIEWS[view] : Unknown;
  const View = ADMINISTRATION.includes(section) && !isAdmin() ? Restricted : known;
  return html`
    <header class="sidebar">
      <a class="brand" href="#/buckets"><img src="/assets/logo.svg" alt="" width="24" height="24" />Distribute</a>
      <nav aria-label="Main">
        ${SECTIONS.map(link)}${isAdmin() && [html`<p>Administration</p>`, ADMINISTRATION.map(link)]}
      </nav>
      <div class="health-slot"><${HealthMark} /></div>
      <${OwnUsage} />
      <div class="account">
        <span class="avatar" aria-hidden="true">${user.name[0]}</span>${userText(user.name)}
        ${iconButton("logout", "Log out", () => report(logOut(), "Logged out"))}
      </div>
    </header>
    <main class="view stack" tabindex="-1">${h(View, { ...current, key: path })}</main>
    <div class="trays"><${OperationTray} /><${UploadTray} /></div>
    <${Overlays} />`;
}
