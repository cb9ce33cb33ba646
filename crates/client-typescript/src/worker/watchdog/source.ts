/** The program of `thread.ts` with all its imports. `build.js` writes it. */
export declare const SOURCE: string;
