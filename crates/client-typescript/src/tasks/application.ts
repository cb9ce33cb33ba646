/** The part of `Ferry` that tasks and jobs use. */

import type { Codec } from "../transport/codec.js";
import type { Method, Sender } from "../transport/request.js";
import type { Options } from "./options.js";

export interface Application {
  readonly queue: string;
  readonly defaults: Options;
  readonly sender: Sender;
  readonly codec: Codec;
  /** The limit of an input, a result and a signal. */
  readonly valueBytesMax: number;
  readonly replacement: Sender | undefined;
  named(name: string): { readonly queue: string; readonly settings: Options };
  request<Response>(method: Method, path: string, body?: unknown): Promise<Response>;
}
