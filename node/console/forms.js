// Forms. A page creates each one once, so a refresh never disturbs what the operator types.

import { login } from "./api.js";
import { attempt, h, row, sentence } from "./view.js";

/** @typedef {import("./view.js").Child} Child */
/** @typedef {HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement} Control */

let hints = 0;

/**
 * @param {string} label
 * @param {Control} control
 * @param {string | HTMLElement} [hint] Shown below the control.
 */
export function field(label, control, hint) {
  const id = `hint-${hints++}`;
  if (hint) {
    control.setAttribute("aria-describedby", id);
  }
  control.id = `${id}-control`;
  return h("div", { class: "field" }, h("label", { for: control.id }, label), control, hint && h("small", { id }, hint));
}

/** @param {Record<string, string | number>} [attributes] */
export function input(attributes = {}) {
  return h("input", { autocomplete: "off", ...attributes });
}

/**
 * An input for a name, a URL or a key, which the browser must not correct.
 * @param {Record<string, string | number>} [attributes]
 */
export function literal(attributes = {}) {
  return input({ required: "", spellcheck: "false", autocapitalize: "none", ...attributes });
}

/** @param {string[][]} options The value and the text of each. */
export function select(options) {
  return h("select", {}, ...options.map(([value, text]) => h("option", { value }, text)));
}

/** @param {string} label */
export function checkbox(label) {
  const box = h("input", { type: "checkbox" });
  return { box, element: h("label", { class: "check" }, box, label) };
}

/**
 * Shows a field, or hides it and leaves it out of the form's validation.
 * @param {HTMLElement} element
 * @param {boolean} isShown
 */
export function offer(element, isShown) {
  element.hidden = !isShown;
  for (const control of element.querySelectorAll("input")) {
    control.disabled = !isShown;
  }
}

/**
 * A form that shows its failure above its button. Readers get it without the button, and cannot type.
 * @param {string} label Of the button.
 * @param {() => Promise<unknown>} act
 * @param {Child[]} fields
 */
export function form(label, act, ...fields) {
  const isAdmin = login.role === "admin";
  const [submit, failure] = [h("button", { class: "primary" }, label), h("p", { class: "bad", role: "alert" })];
  const element = h("form", { class: "stack" }, h("fieldset", isAdmin ? {} : { disabled: "" }, ...fields), failure, isAdmin && row(submit));
  element.onsubmit = async (event) => {
    event.preventDefault();
    if (submit.ariaDisabled) {
      return;
    }
    // Unlike `disabled`, this keeps the focus.
    submit.ariaDisabled = "true";
    failure.textContent = "";
    await attempt(() => act().catch((error) => (failure.textContent = sentence(error.message))));
    submit.ariaDisabled = null;
  };
  return element;
}

/**
 * A form that is closed until its summary is pressed, and again after it has succeeded. Readers do not get it.
 * @param {string} summary
 * @param {string} label Of the button.
 * @param {() => Promise<unknown>} act It returns `null` if the operator cancels.
 * @param {Child[]} fields
 */
export function foldedForm(summary, label, act, ...fields) {
  const submit = async () => {
    if ((await act()) !== null) {
      inner.reset();
      inner.dispatchEvent(new Event("change"));
      element.open = false;
    }
  };
  const inner = form(label, submit, ...fields);
  const element = h("details", {}, h("summary", {}, summary), inner);
  return h("div", {}, login.role === "admin" && element);
}

/**
 * A control for a value of the server. It follows that value until the operator edits it.
 * @param {Control} control
 */
export function following(control) {
  let known = control.value;
  return {
    control,
    isEdited: () => control.value !== known,
    /** @param {string} value */
    follow(value) {
      if (control.value === known && value !== known) {
        control.value = value;
        // The control may normalize line breaks.
        known = control.value;
      } else {
        known = value;
      }
    },
    /** Takes what the operator has entered as the server's value. */
    accept() {
      known = control.value;
    },
  };
}
