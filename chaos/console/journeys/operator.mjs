// The size of the first load, and a quota at work. Users, keys, buckets and the audit log are in settings.mjs.
import assert from "node:assert/strict";
import {
  administrator,
  api,
  button,
  journey,
  localFile,
  menuItem,
  newUser,
  row,
  sees,
  submit,
  upload,
  visit,
} from "./harness.mjs";

const admin = await administrator();

await journey({
  async "the first load is small"() {
    const sizes = await admin.evaluate(() => performance.getEntries().map((entry) => entry.transferSize ?? 0));
    const total = sizes.reduce((sum, size) => sum + size);
    console.log(`         ${total} bytes`);
    // From disk it comes without gzip.
    if (!process.env.CONSOLE_PAGE) assert(total > 20_000 && total < 300_000, `${total} bytes`);
  },

  async "uploads keep to the quota that an administrator sets"() {
    const carla = await newUser(admin, "carla");
    await visit(admin, "users");
    await button(admin, "Actions for carla").click();
    await menuItem(admin, "Quota").click();
    await submit(admin, "Save", { Size: "1.5", Number: "1" });
    await sees(row(admin, "carla"), "of 1.5 GiB");
    await api(carla, "CreateBucket", { name: "drafts" });
    await visit(carla, "files/drafts/");
    await upload(carla, "Upload files", [localFile("a", "a"), localFile("b", "b")]);
    await sees(carla, "1 file failed");
    await sees(carla, "1 file uploaded");
  },
});
