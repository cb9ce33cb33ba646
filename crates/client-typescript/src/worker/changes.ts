/** Lets the parts of a worker wait for conditions on its slots. */
export class Changes {
  #waiters: (() => void)[] = [];

  readonly notify = (): void => {
    if (this.#waiters.length === 0) return;
    for (const wake of this.#waiters.splice(0)) wake();
  };

  /** Checks a condition after each change, until it is true. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((wake) => this.#waiters.push(wake));
  }
}
