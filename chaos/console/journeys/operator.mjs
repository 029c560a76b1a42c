// An administrator's day: users, keys, buckets and the audit log.
import assert from "node:assert/strict";
import {
  administrator,
  api,
  button,
  check,
  gone,
  journey,
  link,
  localFile,
  logIn,
  newPage,
  origin,
  PASSWORD,
  region,
  row,
  sees,
  submit,
  upload,
  visit,
} from "./harness.mjs";

const admin = await administrator();
const carla = await newPage(origin);

await journey({
  async "the first load is small"() {
    const sizes = await admin.evaluate(() => performance.getEntries().map((entry) => entry.transferSize ?? 0));
    const total = sizes.reduce((sum, size) => sum + size);
    console.log(`         ${total} bytes`);
    // From disk it comes without gzip.
    if (!process.env.CONSOLE_PAGE) assert(total > 20_000 && total < 300_000, `${total} bytes`);
  },

  async "a user gets a group, a quota and a password"() {
    await link(admin, "Users").click();
    await button(admin, "New group").click();
    await submit(admin, "Create", { Name: "design" });
    await button(admin, "New user").click();
    await submit(admin, "Create", { Name: "carla" });
    await sees(admin, "cannot be shown again");
    await submit(admin, "Close");
    await button(row(admin, "carla"), "Edit").click();
    await submit(admin, "Save", { Groups: "design, " });
    await sees(row(admin, "carla"), "design");
    await button(row(admin, "carla"), "Quota").click();
    await submit(admin, "Save", { Size: "1.5", Number: "1" });
    await sees(row(admin, "carla"), "of 1.5 GiB");
    await check(admin);
    await link(row(admin, "carla"), "Keys").click();
    await button(admin, "Set password").click();
    await submit(admin, "Save", { "New password": PASSWORD, Repeat: PASSWORD });
    await sees(admin, "Password set");
  },

  async "she logs in, creates a key and revokes it"() {
    await logIn(carla, "carla", "not her password");
    await sees(carla, "the password is wrong");
    await check(carla);
    await logIn(carla, "carla");
    await link(carla, "Keys").click();
    await button(carla, "New S3 key").click();
    await submit(carla, "Create", { Label: "laptop", "Your current": PASSWORD });
    const accessKey = await carla.getByLabel("Access key").inputValue();
    await submit(carla, "Close");
    await check(carla);
    await button(row(carla, accessKey), "Revoke").click();
    await submit(carla, "Revoke");
    await sees(region(carla, "S3 keys"), "No keys yet");
  },

  async "her bucket takes settings and keeps to the quota"() {
    await api(carla, "CreateBucket", { name: "drafts" });
    await visit(carla, "files/drafts");
    await upload(carla, "Upload files", [localFile("a", "a"), localFile("b", "b")]);
    await sees(carla, "1 file failed");
    await sees(carla, "1 file uploaded");
    await link(carla, "Settings").click();
    await button(region(carla, "History"), "Change").click();
    await submit(carla, "Save", { Trash: "7" });
    await sees(region(carla, "History"), "7 days");
    await button(region(carla, "Redundancy"), "Change").click();
    await submit(carla, "Review", { Copies: "2 + 1" });
    await submit(carla, "Convert");
    await sees(region(carla, "Redundancy"), "Erasure 2+1");
    await check(carla);
    await button(carla, "Delete bucket").click();
    await submit(carla, "Delete", { Type: "draft" });
    await sees(carla, "not the name");
  },

  async "the audit log has what she did, and once disabled she can only log out"() {
    await link(admin, "Audit").click();
    await row(admin, "CreateGroup").waitFor();
    await admin.getByLabel("User", { exact: true }).fill("carla");
    await admin.keyboard.press("Enter");
    await gone(row(admin, "CreateGroup"));
    await sees(row(admin, "CreateBucket"), "drafts");
    await check(admin);
    await link(admin, "Users").click();
    await button(row(admin, "carla"), "Edit").click();
    await submit(admin, "Save", { Status: { label: "Disabled" } });
    await sees(carla, "disabled");
    await submit(carla, "Cancel");
    await button(carla, "Log out").click();
    await button(carla, "Log in").waitFor();
  },
});
