// Files and folders that the user chooses or drops.
import { useLayoutEffect, useState } from "preact/hooks";
import { errorText } from "../lib/format.js";
import { toast } from "../ui/overlays.js";
import { DRAG_TYPE } from "./list/dragging.js";
import { enqueue, restartCount } from "./uploads.js";

/** @param {string} folder @param {boolean} webkitdirectory */
export function pickFiles(folder, webkitdirectory) {
  const input = Object.assign(document.createElement("input"), {
    type: "file",
    multiple: true,
    webkitdirectory,
    hidden: true,
  });
  input.oncancel = () => input.remove();
  input.onchange = () => {
    const files = [...(input.files ?? [])];
    restartCount();
    enqueue(files.map((file) => ({ path: folder + (file.webkitRelativePath || file.name), file, replace: false })));
    input.remove();
  };
  document.body.append(input);
  input.click();
}

/** @param {string} folder @param {FileSystemEntry} entry */
async function enqueueEntry(folder, entry) {
  const path = folder + entry.name;
  try {
    if (entry.isFile) {
      const file = await new Promise((resolve, reject) =>
        /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject),
      );
      return enqueue([{ path, file, replace: false }]);
    }
    const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
    // Each call gives only some of the entries.
    for (;;) {
      const children = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
      if (!children.length) return;
      for (const child of children) await enqueueEntry(`${path}/`, child);
    }
  } catch (error) {
    toast(`${entry.fullPath} was not uploaded. ${errorText(error)}`, true);
  }
}

/** Uploads what is dropped anywhere on the page. Returns whether files hover over it. @param {string} folder @param {boolean} isAllowed */
export function useDrop(folder, isAllowed) {
  const [isDragging, setDragging] = useState(false);
  useLayoutEffect(() => {
    const abort = new AbortController();
    /** @param {DragEvent} event */
    const handle = (event) => {
      if (!event.dataTransfer?.types.includes("Files")) return;
      // Also if it is refused: the browser would leave the console to show the file.
      event.preventDefault();
      if (!isAllowed || event.dataTransfer.types.includes(DRAG_TYPE)) {
        event.dataTransfer.dropEffect = "none";
        return;
      }
      setDragging(event.type === "dragover");
      if (event.type !== "drop") return;
      restartCount();
      for (const item of event.dataTransfer.items) {
        const [entry, file] = [item.webkitGetAsEntry(), item.getAsFile()];
        if (entry) enqueueEntry(folder, entry);
        else if (file) enqueue([{ path: folder + file.name, file, replace: false }]);
      }
    };
    for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"]))
      addEventListener(type, handle, { signal: abort.signal });
    return () => abort.abort();
  }, [folder, isAllowed]);
  return isDragging && isAllowed;
}
