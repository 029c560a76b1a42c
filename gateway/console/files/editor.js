// Shows and edits text. A save replaces only the version on which the draft is based; a newer one has to be merged first.
import { h } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasCode } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";
import { nameOf } from "../lib/route.js";
import { reloadViews, Store, useLoad, useStore } from "../lib/state.js";
import { formDialog, toast } from "../ui/overlays.js";
import { button, card, notice, userText, whenLoaded } from "../ui/widgets.js";
import { CONFLICT_MARK, diffView, merge } from "./diff.js";
import { put } from "./transfer.js";
import { TextDocument } from "./viewer/text.js";

/** `base` is the content of `version`. @typedef {{version: string, base: string, text: string}} Draft */

/** By path. They stay while the user looks at other views. */
export const drafts = new Store(/** @type {Record<string, Draft | undefined>} */ ({}));

/** As a textarea has it. @param {string} stored */
const editable = (stored) => stored.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n");

/** With the byte order mark and the line endings that the file had. @param {Draft} draft */
const storable = ({ base, text }) =>
  (base.startsWith("\ufeff") ? "\ufeff" : "") + text.replaceAll("\n", base.match(/\r\n?|\n/)?.[0] ?? "\n");

/** @param {Draft | undefined} draft */
const isChanged = (draft) => draft && draft.text !== editable(draft.base);
addEventListener("beforeunload", (event) => Object.values(drafts.value).some(isChanged) && event.preventDefault());

/** @param {{before: string, after: string}} props */
function TheirChanges({ before, after }) {
  return whenLoaded(
    useLoad(() => diffView(before, after), []),
    (view) => view,
  );
}

/**
 * No `file`: it was deleted during the edit. `beginsEditing`: as if Edit had been pressed.
 * @param {{path: string, file: dfs.FileInfo | null, stored: string, mayEdit: boolean, beginsEditing: boolean}} props
 */
export function Editor({ path, file, stored, mayEdit, beginsEditing }) {
  const draft = useStore(drafts)[path];
  const [isSaving, setSaving] = useState(false);
  /** @param {Draft} [next] */
  const setDraft = (next) => drafts.set({ ...drafts.value, [path]: next });
  const version = file?.version ?? "0";
  const edit = () => setDraft({ version, base: stored, text: editable(stored) });
  useLayoutEffect(() => {
    if (beginsEditing && mayEdit && !draft) edit();
  }, []);
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  useLayoutEffect(() => {
    area.current?.setSelectionRange(0, 0);
    area.current?.focus({ preventScroll: true });
  }, [!draft]);
  if (!draft) {
    const content = h(TextDocument, { name: nameOf(path), text: editable(stored) });
    return card("Content", content, mayEdit && button("Edit", edit, { icon: "edit" }));
  }

  const save = async () => {
    setSaving(true);
    try {
      await put(
        file ? { path, if_version: draft.version, edit: 1 } : { path, if_version: "0" },
        new Blob([storable(draft)]),
      );
      setDraft();
      toast("Saved");
    } catch (error) {
      toast(
        hasCode(error, "version_mismatch") ? "Not saved: the file has changed. Merge first." : errorText(error),
        true,
      );
    }
    setSaving(false);
    reloadViews();
  };
  const mergeTheirs = async () =>
    setDraft({ version, base: stored, text: await merge(editable(draft.base), draft.text, editable(stored)) });
  const discard = () =>
    isChanged(draft)
      ? formDialog("Discard your changes?", { action: "Discard", danger: true, fields: null, submit: () => setDraft() })
      : setDraft();
  /** @param {{target: HTMLTextAreaElement}} event */
  const onInput = ({ target }) => setDraft({ ...draft, text: target.value });
  const isBehind = file !== null && version !== draft.version && !isSaving;
  const body = [
    !file && notice("warn", "This file was deleted or moved. Saving creates it again."),
    isBehind && [
      notice(
        "warn",
        [userText(file.ownerName), " saved these changes while you were editing."],
        button("Merge into mine", mergeTheirs),
      ),
      h(TheirChanges, { key: version, before: editable(draft.base), after: editable(stored) }),
    ],
    draft.text.includes(CONFLICT_MARK) &&
      notice("warn", "You both changed the same lines. Both versions are marked below."),
    html`<textarea key="text" ref=${area} class="text" aria-label="Text" spellcheck=${false} readonly=${isSaving} value=${draft.text} onInput=${onInput} />`,
  ];
  return card(
    "Content",
    body,
    button("Cancel", discard),
    button("Save", save, { kind: "primary", disabled: isSaving || isBehind }),
  );
}
