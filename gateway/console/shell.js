// The navigation, and the view that the URL names.
import { h } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { Audit } from "./admin/audit.js";
import { BucketSettings } from "./admin/bucket.js";
import { Keys } from "./admin/keys.js";
import { usageMeter } from "./admin/quota.js";
import { Users } from "./admin/users.js";
import { Cluster } from "./cluster/overview.js";
import { Buckets } from "./files/buckets.js";
import { FileView } from "./files/file.js";
import { Folder } from "./files/folder.js";
import { Links } from "./files/links.js";
import { Trash } from "./files/trash.js";
import { UploadTray } from "./files/tray.js";
import { call, isAdmin } from "./lib/api.js";
import { capitalized, shown } from "./lib/format.js";
import { html } from "./lib/html.js";
import { href, nameOf, route } from "./lib/route.js";
import { useLoad, useStore, useTitle } from "./lib/state.js";
import { logOut } from "./login.js";
import { icon } from "./ui/icons.js";
import { Overlays, report } from "./ui/overlays.js";
import { iconButton, pageHeader, userText } from "./ui/widgets.js";

/** @type {Record<string, import("preact").FunctionComponent<import("./lib/route.js").Route>>} */
const VIEWS = {
  buckets: Buckets,
  files: Folder,
  file: FileView,
  trash: Trash,
  settings: BucketSettings,
  links: Links,
  keys: Keys,
  users: Users,
  audit: Audit,
  cluster: Cluster,
};

const Unknown = () => pageHeader("There is no such page", html`<a href="#/buckets">Go to your files</a>`);

function OwnUsage() {
  const usage = useLoad(() => call("WhoAmI", {}), []).data?.usage;
  return html`<div class="own-usage wide">${usage && [html`<strong>Your storage</strong>`, usageMeter(usage)]}</div>`;
}

/** @param {{user: dfs.PrincipalInfo}} props */
export function Shell({ user }) {
  const current = useStore(route);
  const { view, path } = current;
  useTitle(path ? shown(nameOf(path)) : capitalized(view));
  const place = JSON.stringify([view, path, current.query.cursor]);
  useLayoutEffect(() => {
    document.querySelector("main")?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [place]);
  /** @type {(target: string, name: import("./ui/icons.js").IconName, label: string) => unknown} */
  const link = (target, name, label) =>
    html`<a href=${href(target)} aria-current=${target === (path ? "buckets" : view) && "page"}>${icon(name)}${label}</a>`;
  const administration = [
    html`<p class="wide">Administration</p>`,
    link("cluster", "cluster", "Cluster"),
    link("users", "users", "Users"),
    link("audit", "audit", "Audit"),
  ];
  return html`
    <header class="sidebar">
      <a class="brand" href="#/buckets"><img src="/assets/logo.svg" alt="" width="28" height="28" />Distribute</a>
      <nav aria-label="Main">
        ${link("buckets", "folder", "Files")}${link("links", "link", "Links")}${link("keys", "key", "Keys")}
        ${isAdmin() && administration}
      </nav>
      <${OwnUsage} />
      <div class="account">
        <span class="avatar" aria-hidden="true">${user.name[0]}</span>${userText(user.name)}
        ${iconButton("logout", "Log out", () => report(logOut(), "Logged out"))}
      </div>
    </header>
    <main class="view stack" tabindex="-1">
      ${h(Object.hasOwn(VIEWS, view) ? VIEWS[view] : Unknown, { ...current, key: path })}
    </main>
    <${UploadTray} /><${Overlays} />`;
}
