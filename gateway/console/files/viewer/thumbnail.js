// A small picture of a file, which is loaded when it comes near the screen. Until then, and if there is none, its icon.
import { h } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { html } from "../../lib/html.js";
import { fileIcon } from "../../ui/icons.js";
import { useRetry } from "./loading.js";

/** @import { Source, Viewable } from "./source.js" */

/** @param {{url: string, source: Source, placeholder: import("../../lib/html.js").Children}} props */
function Picture({ url, source, placeholder }) {
  const { key, hasFailed, onError } = useRetry(source, url);
  const [isLoaded, setLoaded] = useState(false);
  const image = useRef(/** @type {HTMLImageElement | null} */ (null));
  useLayoutEffect(() => {
    const element = image.current;
    // Ends the request of a row that was scrolled past, which would keep the visible ones waiting.
    return () => element?.removeAttribute("src");
  }, [key]);
  return html`
    ${!isLoaded && placeholder}
    ${
      !hasFailed &&
      html`<img key=${key} ref=${image} class=${isLoaded ? "loaded" : undefined} loading="lazy" decoding="async" fetchpriority="low"
        draggable=${false} alt="" src=${url} onLoad=${() => setLoaded(true)} onError=${onError} />`
    }`;
}

/** It fills its parent, which must have a size, and crops the picture to it. @param {{entry: Viewable, source: Source}} props */
export function Thumbnail({ entry, source }) {
  const url = entry.isFolder ? null : source.thumbnail(entry, "grid");
  const placeholder = fileIcon(entry.isFolder ? "/" : entry.name, entry.info?.contentType);
  return html`<span class="thumbnail">${url ? h(Picture, { key: url, url, source, placeholder }) : placeholder}</span>`;
}
