// Tokens that a program fetches for each attempt to connect.

/** The shortest time before a connection is replaced, and the longest delay that timers accept. In milliseconds. */
const [LIFETIME_MIN, LIFETIME_MAX] = [1000, 2 ** 31 - 1];

/** Replaces the token in the query of a URL, and leaves the rest as it is written. @param {URL} address @param {string} token */
export function withToken(address, token) {
  const others = address.search.slice(1).split("&").filter((part) => part && !part.startsWith("token="));
  const url = new URL(address);
  url.search = [...others, `token=${encodeURIComponent(token)}`].join("&");
  return url;
}

/**
 * The milliseconds until a JSON Web Token expires, if that is known. Edges accept it for one more minute. If a fresh token has
 * already expired, this machine's clock is wrong, and the time counts from the claim `iat`.
 * @param {string} token
 */
export function lifetimeOf(token) {
  try {
    const { exp, iat } = JSON.parse(atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/")));
    const lifetime = [exp * 1000 - Date.now(), (exp - iat) * 1000].find((time) => time > 0);
    return lifetime && Math.min(Math.max(lifetime, LIFETIME_MIN), LIFETIME_MAX);
  } catch {
    // Only the user's webhook understands this token.
    return undefined;
  }
}
