/** The API key and the trusted authorities. Their files can be replaced while a program runs. */

import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";

/** The secret that requests contain, by default the one in the environment. */
export class ApiKey {
  /** Empty if there is no key. */
  secret: string = "";
  readonly #file: string | undefined;

  constructor(apiKey: string | undefined) {
    const given = (apiKey || process.env.FERRY_API_KEY || "").trim();
    this.#file = given ? undefined : process.env.FERRY_API_KEY_FILE;
    if (given) this.secret = checked(given, apiKey ? "apiKey" : "FERRY_API_KEY");
    if (this.#file) this.secret = readKey(this.#file);
  }

  /** Reads the file again after a node has rejected `sent`. Returns true for a new key. */
  wasReplaced(sent: string): boolean {
    try {
      if (this.#file) this.secret = readKey(this.#file);
    } catch {
      // The file is empty for a moment while a command writes it.
    }
    return this.secret !== sent;
  }
}

/** The authorities that sign the certificates of nodes, by default those that Node.js trusts. */
export class Authority {
  readonly #file: string | undefined;
  #certificates: string | undefined;

  constructor(file: string | undefined) {
    this.#file = file || process.env.FERRY_AUTHORITY;
    if (this.#file) this.#certificates = readCertificates(this.#file);
  }

  /** Returns the certificates for a new connection: the last ones while the file is unusable. */
  certificates(): string | undefined {
    try {
      if (this.#file) this.#certificates = readCertificates(this.#file);
    } catch {
      // The file is being replaced.
    }
    return this.#certificates;
  }
}

function readKey(file: string): string {
  return checked(readText(file, "the API key").trim(), file);
}

/** Returns a secret that fits into a header. The error does not contain the secret. */
function checked(secret: string, source: string): string {
  if (!/^[ -~]+$/.test(secret))
    throw new TypeError(`${source} must contain only the API key: one line, without comments`);
  return secret;
}

function readCertificates(file: string): string {
  if (file.includes("-----BEGIN")) throw new TypeError("the authority must be the path of a file, not its content");
  const text = readText(file, "the authority");
  try {
    // TLS would ignore a file without certificates, and blame the nodes.
    new X509Certificate(text);
  } catch (cause) {
    throw new TypeError(`${file} contains no certificate in PEM format`, { cause });
  }
  return text;
}

/** Returns the text of a file in UTF-8, without its byte-order mark. */
export function readText(file: string, subject: string): string {
  let bytes: Buffer;
  try {
    bytes = readFileSync(file);
  } catch (cause) {
    throw new Error(`cannot read ${subject}: ${(cause as Error).message}`, { cause });
  }
  try {
    // UTF-16 without a mark can be valid UTF-8.
    if (!bytes.includes(0)) return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    // The error of the decoder does not name the file.
  }
  throw new TypeError(`${file} is not UTF-8 text: save it as UTF-8`);
}
