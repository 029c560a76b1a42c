// Locks among the tabs of one browser. A page without TLS has no Web Locks. There a lock is an open IndexedDB database:
// nobody can delete and create it again until its holder closes it, or the holder's tab ends.

/** A request that is queued behind another waiting one gets no `blocked` event. */
const TAKEN_AFTER_MS = 3000;

/** Resolves with the function that releases the lock. @param {string} name @param {() => void} [onBlocked] @returns {Promise<() => void>} */
function acquire(name, onBlocked) {
  return new Promise((resolve) => {
    const database = `lock:${name}`;
    indexedDB.deleteDatabase(database).onblocked = onBlocked ?? null;
    const request = indexedDB.open(database);
    let isCreator = false;
    request.onupgradeneeded = () => {
      isCreator = true;
    };
    // Without storage, tabs share no journal either.
    request.onerror = () => resolve(() => {});
    request.onsuccess = () => {
      const release = () => {
        request.result.close();
        indexedDB.deleteDatabase(database);
      };
      if (isCreator) return resolve(release);
      request.result.close();
      resolve(acquire(name, onBlocked));
    };
  });
}

/** Waits for the lock, and holds it during `work`. @param {string} name @param {() => Promise<unknown>} work */
export async function withLock(name, work) {
  if (navigator.locks) return navigator.locks.request(name, work);
  const release = await acquire(name);
  return work().finally(release);
}

/** Does not wait: `work` learns whether it has the lock. @param {string} name @param {(isHeld: boolean) => Promise<unknown>} work */
export async function tryLock(name, work) {
  if (navigator.locks) return navigator.locks.request(name, { ifAvailable: true }, (lock) => work(Boolean(lock)));
  /** @type {PromiseWithResolvers<null>} */
  const taken = Promise.withResolvers();
  const giveUp = () => taken.resolve(null);
  setTimeout(giveUp, TAKEN_AFTER_MS);
  const acquired = acquire(name, giveUp);
  const release = await Promise.race([acquired, taken.promise]);
  if (release) return work(true).finally(release);
  acquired.then((release) => release());
  return work(false);
}
