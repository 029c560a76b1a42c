// How previews load their content, and what they show without it.
import { useLayoutEffect, useState } from "preact/hooks";
import { errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { fileIcon, icon } from "../../ui/icons.js";
import { button } from "../../ui/widgets.js";

/** @import { Children } from "../../lib/html.js" */
/** @import { Source, Viewable } from "./source.js" */
/** `url` is that of the content. A preview is mounted anew for another one. @typedef {{entry: Viewable, source: Source, url: string}} PreviewProps */

/** @type {(file: {entry: Viewable, source: Source}, title: string, text: string, action?: Children) => Children} */
export const withoutPreview = ({ entry, source }, title, text, action) => html`
  <div class="empty preview-absent">
    ${fileIcon(entry.name, entry.info?.contentType)}<strong>${title}</strong><p class="muted">${text}</p>
    <div class="row">
      <a class="button primary" href=${source.download(entry)} target="_blank">${icon("download")}Download this file</a>${action}
    </div>
  </div>`;

/** @type {(props: PreviewProps, error: unknown, retry: () => void) => Children} */
export const notLoaded = (props, error, retry) =>
  withoutPreview(props, "This could not be loaded", errorText(error), button("Try again", retry));

/**
 * Unlike `useLoad` it does not repeat when other files change. The signal lasts as long as the result is in use.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {unknown[]} keys
 * @returns {{data?: T, error?: unknown, retry: () => void}}
 */
export function useContent(load, keys = []) {
  const [state, setState] = useState(/** @type {{data?: T, error?: unknown}} */ ({}));
  const [tries, setTries] = useState(0);
  useLayoutEffect(() => {
    const abort = new AbortController();
    load(abort.signal).then(
      (data) => abort.signal.aborted || setState({ data }),
      (error) => abort.signal.aborted || setState({ error }),
    );
    return () => {
      abort.abort();
      setState({});
    };
  }, [tries, ...keys]);
  return { ...state, retry: () => setTries(tries + 1) };
}

/**
 * For `<img>`, `<video>` and `<audio>`, which neither renew a token nor tell why they failed. After the first failure the URL is
 * fetched, which does both, and the element gets a new `key`. `hasFailed` without `error`: the browser cannot decode it.
 * @param {Source} source
 * @param {string} url
 */
export function useRetry(source, url) {
  const fresh = { url, tries: 0, hasFailed: false, error: /** @type {unknown} */ (undefined) };
  const [stored, setState] = useState(fresh);
  const state = stored.url === url ? stored : fresh;
  const onError = async () => {
    if (state.tries) return setState({ ...state, hasFailed: true });
    try {
      await (await source.fetch(url)).body?.cancel();
      setState({ ...state, tries: 1 });
    } catch (error) {
      setState({ ...state, hasFailed: true, error });
    }
  };
  return { key: state.tries, hasFailed: state.hasFailed, error: state.error, onError, retry: () => setState(fresh) };
}
