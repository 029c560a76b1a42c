// Images, video and audio. A photo is shown as the gateway has scaled it, and its original is loaded only on request.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { bytes, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { extensionOf } from "../../lib/kinds.js";
import { fileIcon } from "../../ui/icons.js";
import { button, iconButton } from "../../ui/widgets.js";
import { notLoaded, useRetry, withoutPreview } from "./loading.js";

/** @import { PreviewProps } from "./loading.js" */
/** @import { Source, Viewable } from "./source.js" */

/** With which the console and a share link refuse to scale an image. Asking again would not help. */
const UNSCALABLE = ["limit_exceeded", "invalid_argument", "invalid_request", "too_many_files"];

/** Null: the original is shown. A scaled GIF would not move. @param {Viewable} entry @param {Source} source */
export const scaledUrl = (entry, source) =>
  extensionOf(entry.name) === "gif" ? null : source.thumbnail(entry, "viewer");

/** @param {PreviewProps} props */
export function ImagePreview(props) {
  const { entry, source, url } = props;
  const scaled = scaledUrl(entry, source);
  const [wantsOriginal, setWantsOriginal] = useState(false);
  const [isZoomed, setZoomed] = useState(false);
  const [loaded, setLoaded] = useState("");
  const src = scaled && !wantsOriginal ? scaled : url;
  const { key, hasFailed, error, onError, retry } = useRetry(source, src);
  const frame = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const box = frame.current;
    box?.scrollTo((box.scrollWidth - box.clientWidth) / 2, (box.scrollHeight - box.clientHeight) / 2);
  }, [isZoomed, loaded]);

  if (error && !UNSCALABLE.includes(Reflect.get(error, "code"))) return notLoaded(props, error, retry);
  if (hasFailed && src === scaled) {
    // Not unasked: what is too large for the gateway can exhaust the browser's memory too.
    const original = button(`Show the original (${bytes(entry.info?.size ?? 0)})`, () => setWantsOriginal(true));
    return withoutPreview(props, "No preview", "This image is too large or damaged.", original);
  }
  if (hasFailed) return withoutPreview(props, "No preview", "This browser cannot show this image.");
  const zoom = () => {
    setWantsOriginal(true);
    setZoomed(!isZoomed);
  };
  return html`
    <div ref=${frame} class="media ${isZoomed ? "zoomed scrolls" : ""}" tabindex=${isZoomed ? 0 : undefined} aria-busy=${loaded !== src}>
      <img key=${key} src=${src} alt=${shown(entry.name)} draggable=${false}
        onLoad=${() => setLoaded(src)} onError=${onError} onDblClick=${zoom} />
    </div>
    <div class="preview-tools">${iconButton(isZoomed ? "zoom-out" : "zoom-in", isZoomed ? "Fit to the window" : "Actual size", zoom)}</div>`;
}

/** @param {PreviewProps & {format: "video" | "audio"}} props */
export function Player(props) {
  const { entry, source, url, format } = props;
  const { key, hasFailed, error, onError, retry } = useRetry(source, url);
  if (error) return notLoaded(props, error, retry);
  if (hasFailed) return withoutPreview(props, "No preview", "This browser cannot play this file.");
  return html`
    <div class="media player-${format}">
      ${format === "audio" && fileIcon(entry.name, entry.info?.contentType)}
      <${format} key=${key} src=${url} aria-label=${shown(entry.name)} controls playsinline preload="metadata" onError=${onError} />
    </div>`;
}
