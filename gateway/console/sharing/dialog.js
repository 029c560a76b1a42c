// The Share dialog, with a tab for each way that the caller may use.
import { h } from "preact";
import { useEffect, useState } from "preact/hooks";
import { html } from "../lib/html.js";
import { parentOf } from "../lib/route.js";
import { Store, useLoad } from "../lib/state.js";
import { tabPanels } from "../ui/tabs.js";
import { whenLoaded } from "../ui/widgets.js";
import { rightsIn } from "./exposure.js";
import { Links } from "./links.js";
import { People } from "./people.js";
import { Publication } from "./publication.js";

/** @import { NewLink } from "./links.js" */

const noLink = () => new Store(/** @type {NewLink | null} */ (null));

/** @param {{path: string, rights?: dfs.Rights, open: (path: string) => void}} props */
export function ShareDialog({ path, rights: known, open }) {
  const isFolder = path.endsWith("/");
  const [made] = useState(() => ({ reading: noLink(), uploading: noLink() }));
  // A row comes with the rights of the folder above, and a grant can add to those.
  const loaded = useLoad(async () => (await rightsIn(isFolder ? path : parentOf(path))) ?? null, []);
  const hasTabs = Boolean(known ?? loaded.data);
  // The dialog opened before its tabs were there, and gave the focus to Close.
  useEffect(() => {
    const tab = hasTabs && document.querySelector("dialog [role=tab][aria-selected=true]");
    if (tab instanceof HTMLElement) tab.focus();
  }, [hasTabs]);
  return whenLoaded(known ? { data: loaded.data ?? known } : loaded, (rights) => {
    // A manager whom the rules allow no links still ends those of others.
    const linking = {
      path,
      manages: Boolean(rights?.manage),
      mayCreate: Boolean(rights?.link),
      mayWrite: Boolean(rights?.write),
    };
    const hasLinks = linking.manages || linking.mayCreate;
    const panels = {
      People: rights?.share && h(People, { path, open }),
      Link: hasLinks && h(Links, { ...linking, isUpload: false, made: made.reading }),
      "Request files":
        isFolder && hasLinks && rights?.write && h(Links, { ...linking, isUpload: true, made: made.uploading }),
      Publish: rights?.publish && h(Publication, { path }),
    };
    if (!Object.values(panels).some(Boolean)) return html`<p>You cannot share this. Ask its owner.</p>`;
    return tabPanels("Ways to share", panels, isFolder ? "People" : "Link");
  });
}
