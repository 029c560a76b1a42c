// The field of a rule that says which files it is about.
import { call } from "../../lib/api.js";
import { picker } from "../../ui/picker.js";

/** Suggests folders, but any beginning of a path is allowed. @param {string} bucket @param {string} defaultValue */
export const prefixPicker = (bucket, defaultValue) =>
  picker("Folder", "prefix", {
    defaultValue,
    placeholder: "The whole bucket",
    hint: "Or the start of a path: “log” also matches “logo.png”.",
    async choices(prefix) {
      const { entries } = await call("List", { bucket, prefix, delimiter: "/" });
      return entries.flatMap(({ commonPrefix }) => (commonPrefix ? { value: commonPrefix, icon: "folder" } : []));
    },
  });
