// Rows that are dragged onto a folder of the list, or onto a breadcrumb.

/** It differs in each tab, because only this one knows what is being dragged. */
export const DRAG_TYPE = `application/x-dfs-rows-${Math.random().toString(36).slice(2)}`;

/** @typedef {{accepts: (folder: string) => boolean, drop: (folder: string) => unknown}} Drag */

/** @type {Drag | undefined} */
let current;

/** @param {DragEvent} event @param {string} label It follows the pointer. @param {Drag} drag */
export function startDrag({ dataTransfer }, label, drag) {
  if (!dataTransfer) return;
  current = drag;
  dataTransfer.setData(DRAG_TYPE, "rows");
  dataTransfer.effectAllowed = "move";
  const image = Object.assign(document.createElement("div"), { className: "drag-label", textContent: label });
  document.body.append(image);
  dataTransfer.setDragImage(image, 0, 0);
  setTimeout(() => image.remove());
}

/** The handlers of an element that stands for this folder. @param {string} folder */
export function dropTarget(folder) {
  /** @param {DragEvent & {currentTarget: HTMLElement}} event */
  const handle = (event) => {
    if (!event.dataTransfer?.types.includes(DRAG_TYPE) || !current?.accepts(folder)) return;
    event.preventDefault();
    event.currentTarget.toggleAttribute("data-drop", event.type === "dragover" || event.type === "dragenter");
    if (event.type === "drop") current.drop(folder);
  };
  return { onDragEnter: handle, onDragOver: handle, onDragLeave: handle, onDrop: handle };
}
