// Unfinished operations, in the browser's IndexedDB. A key is [user, operation, name of the record].
import { randomHex } from "../../lib/insecure-context.js";

const STORE = "records";
const KEEP_MS = 30 * 86_400_000;

/** @typedef {{user: string, id: string}} JournalId */

/** It begins with the time. */
export const newId = () => `${Date.now()}-${randomHex(16)}`;

/** @type {<T>(request: IDBRequest<T>) => Promise<T>} */
const resultOf = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });

/** @type {Promise<IDBDatabase> | undefined} */
let database;

/** @param {IDBTransactionMode} mode */
async function open(mode) {
  if (!database) {
    const request = indexedDB.open("operations", 1);
    request.onupgradeneeded = () => request.result.createObjectStore(STORE);
    database = resultOf(request);
  }
  return (await database).transaction(STORE, mode).objectStore(STORE);
}

/** All or nothing. @param {(store: IDBObjectStore) => void} change */
async function transact(change) {
  const store = await open("readwrite");
  await new Promise((resolve, reject) => {
    store.transaction.oncomplete = resolve;
    store.transaction.onabort = () => reject(store.transaction.error);
    change(store);
  });
}

/** An array sorts behind all numbers and strings. @param {JournalId} journal */
const recordsOf = ({ user, id }) => IDBKeyRange.bound([user, id], [user, id, []]);

/** @param {JournalId} journal @param {[name: string | number, record: unknown][]} records */
export const write = ({ user, id }, records) =>
  transact((store) => {
    for (const [name, record] of records) store.put(record, [user, id, name]);
  });

/** By name: numbers, then strings. Empty once it is forgotten. @param {JournalId} journal */
export const read = async (journal) => resultOf((await open("readonly")).getAll(recordsOf(journal)));

/** @param {JournalId} journal */
export const forget = (journal) => transact((store) => store.delete(recordsOf(journal)));

/** Also forgets the old ones of all users. @param {string} user */
export async function unfinished(user) {
  const keys = /** @type {string[][]} */ (await resultOf((await open("readonly")).getAllKeys()));
  const ids = [];
  for (const [owner, id] of keys.filter(([, , name]) => name === "plan")) {
    if (Date.now() - Number.parseInt(id, 10) > KEEP_MS) await forget({ user: owner, id });
    else if (owner === user) ids.push(id);
  }
  return ids;
}
