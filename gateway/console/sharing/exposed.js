// The user's share links.
import { call } from "../lib/api.js";
import { count, date } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { formDialog } from "../ui/overlays.js";
import { badge, button, emptyState, pageHeader, table, userText, whenLoaded } from "../ui/widgets.js";
import { kindOf } from "../files/listing.js";

/** @param {dfs.LinkInfo} link */
const remove = ({ linkId, path }) =>
  formDialog("Remove link", {
    action: "Remove",
    danger: true,
    fields: html`<p>This link to ${userText(path)} stops working. The files stay.</p>`,
    submit: () => call("RemoveLink", { linkId }),
  });

/** @param {dfs.LinkInfo} link */
const target = ({ path }) =>
  html`<a class="entry" href=${href(path.endsWith("/") ? "files" : "file", path)}>${icon(kindOf(path))}${userText(path.slice(1))}</a>`;

export function Links() {
  const list = whenLoaded(
    useLoad(() => call("ListLinks", {}), []),
    ({ links }) =>
      links.length
        ? table(links, (link) => link.linkId, [
            ["Shared", target, "grow"],
            [
              "Status",
              (link) => [link.ended ? badge("Ended") : badge("Active", "ok"), link.hasPassword && badge("Password")],
              "wide",
            ],
            [
              "Downloads",
              ({ uses, maxUses }) => count(uses) + (maxUses === "0" ? "" : ` of ${count(maxUses)}`),
              "number wide",
            ],
            ["Expires", (link) => date(link.expiresUnixMs), "wide"],
            ["Actions", (link) => button("Remove", () => remove(link)), "actions"],
          ])
        : emptyState("link", "No links yet", "Choose Share on a file or folder to create one."),
  );
  return html`${pageHeader("Links", "What you share with people who have no account")}<div class="card">${list}</div>`;
}
