// Links with which a person chooses a password.
import { call, hasCode } from "../lib/api.js";
import { DAY_MS, date, errorText, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { field, select } from "../ui/forms.js";
import { copyField, formDialog, openDialog } from "../ui/overlays.js";
import { notice, userText } from "../ui/widgets.js";
import { checkbox } from "./fields.js";
import { endingLinks } from "./password.js";
import { ADMIN_WARNING, ROLES } from "./principals.js";
import { reviewDialog } from "./review.js";

const lifetimeSelect = () =>
  select(
    "The link works for",
    "lifetimeMs",
    [1, 7, 30, 90].map((days) => [days * DAY_MS, plural(days, "day")]),
    7 * DAY_MS,
  );

/** @param {string} user @param {dfs.Invitation} invitation */
const showLink = (user, { urlPath, expiresUnixMs, homeBucket }) =>
  openDialog(`Link for ${user}`, [
    html`<p>
      With this link ${userText(user)} chooses a password. It works once, until ${date(expiresUnixMs)}.
      ${homeBucket && html`${" "}Their home bucket is <strong>${homeBucket}</strong>.`}
    </p>`,
    copyField("Invitation link", location.origin + urlPath),
    notice("warn", "Whoever has the link gets the account, so send it privately. It cannot be shown again."),
  ]);

export const addPerson = () =>
  reviewDialog("Add a person", {
    action: "Create invitation",
    fields: [
      field("User name", "name", { required: true }, "Such as ann or ann@example.com. No mail is sent."),
      select("Role", "role", ROLES),
      checkbox(
        "Create a home bucket",
        "home",
        { defaultChecked: true },
        "For their own files. Not for read-only users.",
      ),
      lifetimeSelect(),
    ],
    review: ({ role }) => [role === "ROLE_ADMIN" && ADMIN_WARNING],
    async submit({ name, role, home, lifetimeMs }) {
      const [user, homeBucket] = [name.trim().toLowerCase(), !!home && role !== "ROLE_READONLY"];
      const request = { user, role: /** @type {dfs.Role} */ (role), homeBucket, lifetimeMs };
      const invitation = await call("InviteUser", request).catch((error) => {
        // A cluster below feature level 10 has no invitations.
        if (!hasCode(error, "failed_precondition")) throw error;
        throw new Error(`${errorText(error)}. Without an invitation: add a service account, and set its password.`);
      });
      return () => showLink(user, invitation);
    },
  });

/** For a user who has a password, this is a reset. @param {dfs.PrincipalInfo} principal */
export const invite = ({ name: user, hasPassword: reset, invitation: earlier }) =>
  reviewDialog(reset ? `Reset the password of ${user}` : `Invite ${user}`, {
    action: "Create link",
    fields: [
      reset &&
        html`<p>The old password works until the link is used. Then the user's sessions end, with the links made in them.</p>`,
      earlier && html`<p>The earlier invitation stops working.</p>`,
      lifetimeSelect(),
    ],
    review: async () => [reset && (await endingLinks(user))],
    async submit({ lifetimeMs }) {
      const invitation = await call("InviteUser", { user, reset, lifetimeMs });
      return () => showLink(user, invitation);
    },
  });

/** @param {string} user @param {dfs.Invitation} invitation */
export const revokeInvitation = (user, { credentialId }) =>
  formDialog(`Revoke the invitation of ${user}`, {
    action: "Revoke",
    danger: true,
    fields: html`<p>The link stops working at once. The user and their files stay.</p>`,
    submit: () => call("RevokeApiKey", { credentialId }),
  });
