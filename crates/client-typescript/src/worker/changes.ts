import { clearTimeout, setTimeout } from "node:timers";

/** Lets the parts of a worker wait for conditions on its slots. */
export class Changes {
  #waiters: (() => void)[] = [];

  readonly notify = (): void => {
    if (this.#waiters.length === 0) return;
    for (const wake of this.#waiters.splice(0)) wake();
  };

  /** Checks a condition after each change, until it is true or the time is over. */
  async until(condition: () => boolean, limitMs?: number): Promise<void> {
    let isOver = false;
    const end = (): void => {
      isOver = true;
      this.notify();
    };
    const timer = limitMs === undefined ? undefined : setTimeout(end, limitMs);
    while (!condition() && !isOver) await new Promise<void>((wake) => this.#waiters.push(wake));
    clearTimeout(timer);
  }
}
