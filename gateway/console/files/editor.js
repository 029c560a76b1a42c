// Shows and edits text. A save replaces only the version on which the draft is based; a newer one has to be merged first.
import { h } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasCode } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";
import { nameOf } from "../lib/route.js";
import { reloadViews, useLoad, useStore } from "../lib/state.js";
import { formDialog, toast } from "../ui/overlays.js";
import { button, card, notice, userText, whenLoaded } from "../ui/widgets.js";
import { countMarks, diffView, merge } from "./diff.js";
import { drafts, editable, isChanged, storable } from "./drafts.js";
import { confirm } from "./operations/ask.js";
import { exists } from "./operations/lookup.js";
import { freePath } from "./operations/names.js";
import { put } from "./transfer.js";
import { TextDocument } from "./viewer/text.js";

/** @import { Draft } from "./drafts.js" */

/** @param {Draft} draft */
const hasMarks = ({ base, text, hadConflicts }) => hadConflicts && countMarks(text) > countMarks(editable(base));

/** Asks about what the user may have overlooked. @param {Draft} draft @param {string | null} gone The path, if its file is gone. */
async function agreesToSave(draft, gone) {
  const doubts = [
    hasMarks(draft) && html`<p>The text still has the marks of a merge, and they would be saved with it.</p>`,
    gone &&
      html`<p>${userText(gone.slice(1))} was deleted or moved. Saving creates a new file under this name, and leaves a moved one as it is.</p>`,
  ].filter(Boolean);
  return !doubts.length || confirm("Save this text?", "Save anyway", doubts);
}

/** @param {{before: string, after: string}} props */
function TheirChanges({ before, after }) {
  return whenLoaded(
    useLoad(() => diffView(before, after), []),
    (view) => view,
  );
}

/**
 * No `file`: it was deleted during the edit. No `stored`: it is gone, or was replaced by what cannot be edited.
 * `beginsEditing`: as if Edit had been pressed.
 * @param {{path: string, file: dfs.FileInfo | null, stored: string | null, mayEdit: boolean, beginsEditing: boolean}} props
 */
export function Editor({ path, file, stored, mayEdit, beginsEditing }) {
  const draft = useStore(drafts)[path];
  const [isSaving, setSaving] = useState(false);
  /** @param {Draft} [next] */
  const setDraft = (next) => drafts.set({ ...drafts.value, [path]: next });
  const edit = () => file && stored !== null && setDraft({ file, base: stored, text: editable(stored) });
  useLayoutEffect(() => {
    if (beginsEditing && mayEdit && !draft) edit();
  }, []);
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  useLayoutEffect(() => {
    area.current?.setSelectionRange(0, 0);
    area.current?.focus({ preventScroll: true });
  }, [!draft]);
  if (!draft) {
    const content = h(TextDocument, { name: nameOf(path), text: editable(stored ?? "") });
    return card("Content", content, mayEdit && button("Edit", edit, { icon: "edit" }));
  }

  /** @param {boolean} asCopy */
  const save = async (asCopy) => {
    if (!(await agreesToSave(draft, file ? null : path))) return;
    setSaving(true);
    try {
      const target = asCopy ? await freePath(path, exists) : path;
      const terms = file && !asCopy ? { if_version: file.version, edit: 1 } : { if_version: "0", edit: 0 };
      await put({ path: target, ...terms }, new Blob([storable(draft)]));
      setDraft();
      toast(asCopy ? `Saved as ${nameOf(target)}` : "Saved");
    } catch (error) {
      const hasChanged = hasCode(error, "version_mismatch", "not_found");
      toast(hasChanged ? "Not saved: the file has changed or moved meanwhile." : errorText(error), true);
    }
    setSaving(false);
    reloadViews();
  };
  /** @param {dfs.FileInfo} theirs */
  const theirSave = (theirs) => {
    const who = userText(theirs.ownerName);
    if (stored === null) {
      const text = " saved a version that cannot be merged here, because it is not UTF-8 text of up to 1 MiB.";
      return notice(
        "warn",
        [who, text],
        button("Save mine as a copy", () => save(true)),
      );
    }
    const [before, after] = [editable(draft.base), editable(stored)];
    const mergeTheirs = async () => {
      const text = await merge(before, draft.text, after);
      const hadConflicts = draft.hadConflicts || countMarks(text) > countMarks(after);
      setDraft({ file: theirs, base: stored, text, hadConflicts });
    };
    return [
      notice("warn", [who, " saved these changes while you were editing."], button("Merge into mine", mergeTheirs)),
      h(TheirChanges, { key: theirs.version, before, after }),
    ];
  };
  const discard = () =>
    isChanged(draft)
      ? formDialog("Discard your changes?", { action: "Discard", danger: true, fields: null, submit: () => setDraft() })
      : setDraft();
  /** @param {{target: HTMLTextAreaElement}} event */
  const onInput = ({ target }) => setDraft({ ...draft, text: target.value });
  // A rename can give the same content another version.
  const isBehind = file !== null && file.version !== draft.file.version && stored !== draft.base && !isSaving;
  const body = [
    !file && notice("warn", "This file was deleted or moved. Saving creates it again."),
    isBehind && theirSave(file),
    hasMarks(draft) && notice("warn", "You both changed the same lines. Both versions are marked below."),
    html`<textarea key="text" ref=${area} class="text" aria-label="Text" spellcheck=${false} readonly=${isSaving} value=${draft.text} onInput=${onInput} />`,
  ];
  return card(
    "Content",
    body,
    button("Cancel", discard),
    button("Save", () => save(false), { kind: "primary", disabled: isSaving || isBehind }),
  );
}
