// How far a client has read the messages of an object. `proto/wire/session/src/object/position.rs` defines positions.

const POSITION = /^(\d+)\.(\d+)\.(\d+)$/;

export class Position {
  /** `LOG.INDEX.ORDINAL`, or empty before the first position. */
  text = "";

  /**
   * Moves on to a position. Returns `false` if the client has already passed it. Positions in different Raft logs have no order.
   * @param {string} text
   */
  advance(text) {
    const [, log, index, ordinal] = POSITION.exec(text) ?? [];
    const [, lastLog, lastIndex, lastOrdinal] = POSITION.exec(this.text) ?? [];
    if (log === undefined) {
      return true;
    }
    if (log === lastLog && (index === lastIndex ? BigInt(ordinal) <= BigInt(lastOrdinal) : BigInt(index) < BigInt(lastIndex))) {
      return false;
    }
    this.text = text;
    return true;
  }
}
