// What lib/csv.js uses. The published types need those of Node.js.
declare const Papa: {
  parse(text: string, options: { delimiter: string; skipEmptyLines: boolean }): { data: string[][] };
  unparse(rows: unknown[][], options: { quotes: boolean; escapeFormulae: RegExp }): string;
};
export default Papa;
