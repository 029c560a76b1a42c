// Reloads the views when something changes below a path. If no WebSocket gets through, the retries become polling.
import { useEffect } from "preact/hooks";
import { queryString } from "./api.js";
import { bucketOf, keyOf } from "./route.js";
import { reloadViews } from "./state.js";

const RECONNECT_MS = 5000;

/** @param {string} path */
export function useLive(path) {
  useEffect(() => {
    /** @type {WebSocket} */
    let socket;
    let timer = 0;
    const connect = () => {
      const target = `/events/${encodeURIComponent(bucketOf(path))}?${queryString({ prefix: keyOf(path) })}`;
      let isFirst = true;
      socket = new WebSocket(location.origin.replace("http", "ws") + target);
      socket.onmessage = ({ data }) => {
        // The feed begins at the first message, so a load after it misses nothing.
        if (isFirst || JSON.parse(data).changes?.length) reloadViews();
        isFirst = false;
      };
      socket.onclose = () => {
        if (!document.hidden) reloadViews();
        timer = setTimeout(connect, RECONNECT_MS);
      };
    };
    connect();
    return () => {
      clearTimeout(timer);
      socket.onclose = null;
      socket.close();
    };
  }, [path]);
}
