// The order in which people expect names: "IMG_2" before "img_10".

const COLLATOR = new Intl.Collator(undefined, { numeric: true });

/** Only equal names compare as equal, so a list has one order. @type {(one: string, other: string) => number} */
export const compareNames = (one, other) => COLLATOR.compare(one, other) || Number(one > other) - Number(one < other);
