// Typed access to the page's elements.

/**
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} kind
 * @returns {T}
 */
export function find(selector, kind) {
  const found = document.querySelector(selector);
  if (!(found instanceof kind)) {
    throw new Error(`the page has no ${kind.name} at ${selector}`);
  }
  return found;
}

/** @param {string} selector */
export function element(selector) {
  return find(selector, HTMLElement);
}

export const video = find("video", HTMLVideoElement);

/**
 * Sets a text only if it differs, so that a selection stays and a screen reader does not repeat it.
 * @param {Element} target
 * @param {string} text
 */
export function setText(target, text) {
  if (target.textContent !== text) {
    target.textContent = text;
  }
}

/**
 * @param {Element} target An element that contains an icon.
 * @param {string} icon
 */
export function setIcon(target, icon) {
  const use = target.querySelector("use");
  if (use && use.getAttribute("href") !== `#i-${icon}`) {
    use.setAttribute("href", `#i-${icon}`);
  }
}
