// sso.mjs PASSWORD: logins through an OpenID Connect provider, which is on another site than the console.
import assert from "node:assert/strict";
import { administrator, api, button, checkBoth, journey, newPage, origin, sees, submit, visit } from "./harness.mjs";

async function throughProvider(page, label, user) {
  await button(page, `${label} with company`).click();
  await page.locator("[name=login]").fill(user);
  await page.locator("[name=password]").fill(process.argv[2]);
  const [callback] = await Promise.all([page.waitForRequest(`${origin}/oidc/**`), page.keyboard.press("Enter")]);
  return callback.url();
}

const ann = await newPage(`${origin}/#/keys`);
let callbackUrl;

await journey({
  async "a login ends at the view where it began"() {
    callbackUrl = await throughProvider(ann, "Continue", "ann");
    await button(ann, "New API key").waitFor();
    assert.equal(ann.url(), `${origin}/#/keys`);
    assert.equal((await api(ann, "WhoAmI", {})).name, "ann");
    await checkBoth(ann, "account");
  },

  async "a fresh login creates a key"() {
    await throughProvider(ann, "Log in again", "ann");
    await button(ann, "New API key").click();
    await submit(ann, "Create", { Label: "laptop" });
    await sees(ann, "Key created");
  },

  async "no key is offered that never expires, because the server would shorten it"() {
    const admin = await administrator();
    const longest = async (page) => {
      await button(page, "New S3 key").click();
      const choices = page.getByRole("dialog").getByLabel(/^Expires/);
      await sees(page, "With single sign-on, a key lasts at most 90 days");
      return choices.locator("option").last().textContent();
    };
    await ann.reload();
    assert.equal(await longest(ann), "In 90 days");
    await visit(admin, "keys?user=ann");
    assert.equal(await longest(admin), "In 90 days");
    await visit(admin, "keys");
    await button(admin, "New S3 key").click();
    await admin.locator("option", { hasText: "Never" }).waitFor({ state: "attached" });
  },

  async "the callback logs no other browser in, and a refusal is shown"() {
    const guest = await newPage(callbackUrl);
    await sees(guest, "has not begun that login");
    await throughProvider(guest, "Continue", "guest");
    await sees(guest.getByRole("alert"), "group");
    await checkBoth(guest, "login");
  },
});
