// Chooses the page's language, and formats times in it.

import { TRANSLATIONS } from "./translations.js";

/** @typedef {keyof typeof TRANSLATIONS.en} Word */
/** @typedef {Record<string, Partial<Record<Word, string>> | undefined>} Translations */

/** @type {Translations} */
const BUILT_IN = TRANSLATIONS;
/** The operator's words, from `http.words`. The edge writes their language tags in lower case. @type {Translations} */
const OWN = JSON.parse(document.body.dataset.words ?? "{}");

const RIGHT_TO_LEFT = ["ar", "dv", "fa", "he", "ps", "ur", "yi"];

/**
 * A language tag and its shorter forms: `zh-hant-tw`, `zh-hant`, `zh`.
 * @param {string} tag
 */
function forms(tag) {
  const parts = tag.toLowerCase().split("-");
  return parts.map((_, index) => parts.slice(0, parts.length - index).join("-"));
}

/** @param {string} tag */
function isTranslated(tag) {
  try {
    Intl.getCanonicalLocales(tag);
  } catch {
    return false;
  }
  return forms(tag).some((it) => Object.hasOwn(OWN, it) || Object.hasOwn(BUILT_IN, it));
}

const wanted = [...new URLSearchParams(location.search).getAll("lang"), ...navigator.languages];
const locale = wanted.find(isTranslated) ?? "en";
const sources = [...forms(locale), "en"].flatMap((tag) => [OWN[tag], BUILT_IN[tag]]);

/**
 * @param {Word} key
 * @param {Record<string, string>} values They replace `{name}` in the text.
 */
export function word(key, values = {}) {
  const text = sources.find((it) => it?.[key])?.[key] ?? key;
  return text.replace(/\{(\w+)\}/g, (all, name) => values[name] ?? all);
}

/**
 * Names a control that has no text.
 * @param {HTMLElement} control
 * @param {Word} key
 */
export function setLabel(control, key) {
  control.title = word(key);
  control.setAttribute("aria-label", control.title);
}

/** Fills the elements that name a word in `data-word` or `data-label`. */
export function translatePage() {
  document.documentElement.lang = locale;
  document.documentElement.dir = RIGHT_TO_LEFT.includes(locale.toLowerCase().split("-")[0]) ? "rtl" : "ltr";
  for (const it of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll("[data-word], [data-label]"))) {
    if (it.dataset.word) {
      it.textContent = word(/** @type {Word} */ (it.dataset.word));
    } else {
      setLabel(it, /** @type {Word} */ (it.dataset.label));
    }
  }
}

/**
 * @param {number} seconds Since 1970.
 * @param {Intl.DateTimeFormatOptions} format
 */
export function dateText(seconds, format) {
  return new Date(seconds * 1000).toLocaleString(locale, format);
}

/**
 * A time such as `4:05` or `1:04:05`.
 * @param {number} seconds
 */
export function clockText(seconds) {
  const whole = Math.max(0, Math.floor(seconds));
  const [hours, minutes] = [Math.floor(whole / 3600), Math.floor(whole / 60) % 60];
  const padded = (/** @type {number} */ it) => String(it).padStart(2, "0");
  return `${hours ? `${hours}:${padded(minutes)}` : minutes}:${padded(whole % 60)}`;
}

/**
 * A length such as `45 min`.
 * @param {number} seconds
 */
export function lengthText(seconds) {
  const text = (/** @type {number} */ count, /** @type {string} */ unit) => count.toLocaleString(locale, { style: "unit", unit });
  const minutes = Math.round(seconds / 60);
  if (seconds < 60) {
    return text(seconds, "second");
  }
  return minutes < 60 ? text(minutes, "minute") : `${text(Math.floor(minutes / 60), "hour")} ${text(minutes % 60, "minute")}`;
}

/**
 * The name of a language in that language, such as `Deutsch` for `de`.
 * @param {string | undefined} tag
 * @param {string} otherwise
 */
export function languageName(tag, otherwise) {
  try {
    const name = tag && tag !== "und" && new Intl.DisplayNames([tag, locale], { type: "language", fallback: "none" }).of(tag);
    return name ? name[0].toUpperCase() + name.slice(1) : otherwise;
  } catch {
    return otherwise;
  }
}
