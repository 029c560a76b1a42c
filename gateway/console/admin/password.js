// Changing a password, which ends the user's other sessions and the links that were made in sessions.
import { account, call } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { newPasswordFields, newPasswordOf } from "../login.js";
import { linksEndedByPassword } from "../sharing/ending.js";
import { field } from "../ui/forms.js";
import { toast } from "../ui/overlays.js";
import { userText } from "../ui/widgets.js";
import { reviewDialog } from "./review.js";

const MAX_LINKS_NAMED = 8;

/** @param {string} user */
export const isSelf = (user) => user === account.value?.name;

/** @param {string} user */
export const passwordProof = (user) =>
  isSelf(user) &&
  !account.value?.oidcIssuer &&
  field("Your current password", "current", {
    type: "password",
    autocomplete: "current-password",
    required: account.value?.byLogin,
  });

/** Nothing if no link ends. @param {string} user */
export async function endingLinks(user) {
  // A leaked password must be replaceable even so.
  const links = await linksEndedByPassword(user).catch(() => null);
  if (!links) return "The links could not be listed. Those that were made after a login with the old password end.";
  const more = links.length - MAX_LINKS_NAMED;
  return (
    links.length > 0 &&
    html`
      <strong>${plural(links.length, "link")} will stop working for good:</strong>
      <ul class="admin-bullets">
        ${links.slice(0, MAX_LINKS_NAMED).map(({ path }) => html`<li>${userText(path.slice(1))}</li>`)}
        ${more > 0 && html`<li>and ${more} more</li>`}
      </ul>`
  );
}

/** @param {string} user */
export function changePassword(user) {
  const effect = isSelf(user) ? "Your other sessions end" : "The user's sessions end";
  reviewDialog(isSelf(user) ? "Change your password" : `Password of ${user}`, {
    action: "Save",
    fields: [
      passwordProof(user),
      newPasswordFields(),
      html`<small>${effect}, and so do the links that were made in the console. Keys stay.</small>`,
    ],
    async review(values) {
      newPasswordOf(values);
      return [await endingLinks(user)];
    },
    async submit(values) {
      await call("SetPassword", { user, password: newPasswordOf(values), current: values.current });
      toast("Password changed");
    },
  });
}
