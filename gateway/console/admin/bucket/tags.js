// The tags of a bucket.
import { call, save } from "../../lib/api.js";
import { html } from "../../lib/html.js";
import { compareNames } from "../../lib/order.js";
import { useLoad } from "../../lib/state.js";
import { field } from "../../ui/forms.js";
import { userText } from "../../ui/widgets.js";
import { rulesCard } from "./rules.js";

/** @param {{bucket: dfs.Bucket}} props */
export function Tags({ bucket: { name: bucket } }) {
  const read = async () => {
    const { tags, position } = await call("GetBucketTags", { bucket });
    return { rules: Object.entries(tags).sort(([one], [other]) => compareNames(one, other)), position };
  };
  /** @type {import("./rules.js").RuleKind<[name: string, value: string]>} */
  const kind = {
    title: "Tags",
    noun: "tag",
    icon: "tag",
    about: "A tag labels the bucket, for example with a team or a cost center.",
    read,
    async write(entries, seen) {
      const tags = Object.fromEntries(entries);
      if (Object.keys(tags).length < entries.length) throw new Error("the bucket has a tag of this name already");
      await save("SetBucketTags", { bucket, tags }, seen);
    },
    name: ([name]) => name,
    describe: ([name, value]) => html`<strong>${userText(name)}</strong><p class="muted">${userText(value)}</p>`,
    blank: ["", ""],
    fields: ([name, value]) => [
      field("Name", "name", { required: true, defaultValue: name }),
      field("Value", "value", { defaultValue: value }),
    ],
    build: ({ name, value }) => [name, value],
  };
  return rulesCard(kind, useLoad(read, []));
}
