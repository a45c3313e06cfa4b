// Promises with a time limit.

/** How long a promise waits while the server is silent, in milliseconds. */
export const WAIT = 30_000;

/** How long a promise waits for the program to call `connect`, in milliseconds. */
export const GRACE = 1000;

/** How long a request may be repeated, in milliseconds. The Raft log remembers a session for ten minutes. */
export const REPEAT_MAX = 540_000;

/** The pause before an undecided request is repeated, in milliseconds. An edge lets a client resume once per second. */
export const REPEAT_PAUSE = 1200;

/** A promise that settles by a deadline. */
export class Outcome {
  /** @type {Promise<any>} */
  promise;
  isSettled = false;
  /** @type {(value?: any) => void} */
  resolve = () => {};
  /** @type {(error: unknown) => void} */
  reject = () => {};

  /**
   * @param {(began: number) => number} deadline The time at which the promise expires. It is asked again at that time.
   * @param {() => Error} expire Withdraws the request if that is possible, and returns the reason of the rejection.
   */
  constructor(deadline, expire) {
    const began = Date.now();
    const check = () => {
      const left = deadline(began) - Date.now();
      if (left > 0) {
        timer = setTimeout(check, left);
      } else {
        this.reject(expire());
      }
    };
    let timer = setTimeout(check, deadline(began) - began);
    this.promise = new Promise((resolve, reject) => {
      this.resolve = (value) => {
        clearTimeout(timer);
        this.isSettled = true;
        resolve(value);
      };
      this.reject = (error) => {
        clearTimeout(timer);
        this.isSettled = true;
        reject(error);
      };
    });
  }
}
